// The identity of a client, as logins, certificates and access rules name it.

/// A user, or another kind of identity. Two principals are equal only if they have the same bytes.
package struct Principal: Hashable, Comparable, Sendable, CustomStringConvertible {
    /// The greatest length of a name, in bytes.
    package static let maxName = 4096

    /// `User` for everybody who connects.
    package var type: String
    package var name: String

    package init(type: String, name: String) {
        self.type = type
        self.name = name
    }

    package init(user name: String) { self.init(type: "User", name: name) }

    /// Reads `TYPE:NAME`, where the name may have colons.
    package init?(_ text: some StringProtocol) {
        guard let colon = text.firstIndex(of: ":"), colon != text.startIndex else { return nil }
        self.init(type: String(text[..<colon]), name: String(text[text.index(after: colon)...]))
    }

    /// A client without a login and without a certificate.
    package static let anonymous = Principal(user: "ANONYMOUS")

    package var description: String { "\(type):\(name)" }

    /// Compares the bytes. Swift's strings are equal, too, if they encode an accented letter in two ways; as users
    /// these differ.
    package static func == (left: Principal, right: Principal) -> Bool {
        left.name.utf8.elementsEqual(right.name.utf8) && left.type.utf8.elementsEqual(right.type.utf8)
    }

    package static func < (left: Principal, right: Principal) -> Bool {
        let isSameType = left.type.utf8.elementsEqual(right.type.utf8)
        let (first, second) = isSameType ? (left.name, right.name) : (left.type, right.type)
        return first.utf8.lexicographicallyPrecedes(second.utf8)
    }
}
