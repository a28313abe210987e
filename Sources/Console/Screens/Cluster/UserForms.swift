// The forms of users with passwords, and of the limits of clients.

import AdminClient
import Basics
import Client
import Security

enum UserForms {
    static func mechanism(_ user: UserInfo) -> String { ScramMechanism(rawValue: user.mechanism)?.name ?? "\(user.mechanism)" }

    static func creation(_ person: Person) -> Html {
        """
        <form class="bar" method="post">\(Layout.token(person))
        <div class="grow">\(Field(title: "Name", name: "user", more: " required").html)</div>
        <label class="grow">Password
        <input name="password" type="password" autocomplete="new-password" placeholder="leave empty to make one"></label>
        <button name="action" value="set">Save</button>
        </form>
        """
    }

    static func deleteButton(_ name: String, _ person: Person) -> Html {
        ActionButton(title: "Delete", action: "delete", fields: [("user", name)], meaning: "Delete \(name)").html(for: person)
    }

    /// Makes a change, and returns a note about it for the page.
    static func change(_ form: Query, _ person: Person) throws -> Html {
        let name = form["user"]
        guard !name.isEmpty else { throw Problem("Name a user. Nothing was changed.") }
        if form["action"] == "delete" {
            let known: [UserInfo] = try person.ask { $0.listUsers(completion: $1) }
            let removed = known.filter { $0.name == name }.map(\.mechanism)
            try person.ask { $0.alterUser(name, passwords: [], removed: removed, completion: $1) }
            return Layout.note(.good, "\(name) cannot log in any more. Open connections stay.")
        }
        let given = form.exact("password")
        let password = given.isEmpty ? Secret.make() : given
        let passwords = try ScramMechanism.allCases.map { mechanism in
            let salt = secretBytes(ScramCredential.saltSize)
            return NewPassword(
                mechanism: mechanism.rawValue, salt: salt,
                saltedPassword: try mechanism.salted(password, salt, iterations: ScramCredential.usualIterations),
                iterations: Int32(clamping: ScramCredential.usualIterations))
        }
        try person.ask { $0.alterUser(name, passwords: passwords, removed: [], completion: $1) }
        guard given.isEmpty else { return Layout.note(.good, "\(name) can log in with the new password.") }
        return Layout.note(.good, "\(name) can log in with the password <code>\(password)</code>. It is shown only now.")
    }
}
