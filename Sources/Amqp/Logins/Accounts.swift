// Who may log in by AMQP, and in which virtual hosts. The users are those of the cluster: by SCRAM's stored keys, by the passwords of the
// listeners with PLAIN, or by a certificate. Beside them there are users of AMQP alone, which are definitions, and one default user, `guest`
// unless another is named. A secured node has no implicit `guest`: see `GuestAccess`.
//
// Any thread may call.

import Access
import Authorization
import Basics
import Bytes
import ClusterImage
import Configuration
import Metadata
import Replicas
import Security
import WireProtocol

struct Accounts: Sendable {
    /// What a client says of itself.
    enum Claim {
        case password(user: Name, [UInt8])
        /// The certificate of the connection.
        case certificate
    }

    enum Verdict {
        case accepted(Name)
        /// Only the log says why.
        case refused(String)
        /// The check takes some milliseconds. It returns whether the password is right.
        case slow(Name, @Sendable () -> Bool)
    }

    static let wrongPassword = "the user is unknown, or the password is wrong"

    private let replicas: ReplicaService

    init(_ replicas: ReplicaService) { self.replicas = replicas }

    private var configuration: NodeConfiguration { replicas.node.configuration }
    private var configuredDefaultUser: String { configuration["martlet.amqp.default.user"] ?? "" }
    /// Empty if there is none.
    private var defaultUser: String { configuredDefaultUser == "guest" && guestAccess == .disabled ? "" : configuredDefaultUser }
    var defaultHost: Name { Name((configuration["martlet.amqp.default.vhost"] ?? "/").utf8) }

    var guestAccess: GuestAccess {
        guard configuration.isSecured else { return .unsecuredNode }
        if configuredDefaultUser == "guest", configuration.hasExplicitDefaultUser { return .configured }
        let isUndecided = !configuredDefaultUser.isEmpty && replicas.image.guestPolicy == .legacy
        return isUndecided && hasGuestAccount ? .legacy : .disabled
    }

    /// Whether `guest` has a way to log in, provided that `guestAccess` allows it.
    var hasGuestAccount: Bool {
        if definition(of: "guest")?["password_hash"]?.string?.isEmpty == false { return true }
        guard configuredDefaultUser == "guest" else { return false }
        guard let access = replicas.node.access else { return true }
        return access.policy.superUsers.contains(Principal(user: "guest"))
            || ["/", defaultHost].contains { hasRights("guest", in: $0) }
    }

    /// A SCRAM or PLAIN user named `guest` was created on purpose, and is never disabled.
    func isDisabled(_ user: Name) -> Bool { user == "guest" && guestAccess == .disabled && !hasClusterPassword(user) }

    /// `principal` is what TLS has found out. `isLocal`: the client is on the machine of the node.
    func check(_ claim: Claim, principal: Principal, isLocal: Bool) -> Verdict {
        guard case .password(let user, let password) = claim else {
            return principal == .anonymous ? .refused("EXTERNAL needs a certificate") : .accepted(Name(cutting: principal.name))
        }
        guard let name = String(validating: user.bytes, as: UTF8.self), !name.isEmpty else {
            return .refused(Accounts.wrongPassword)
        }
        guard !isDisabled(user) else { return .refused(GuestAccess.disabledReason) }
        guard name != "guest" || isLocal || configuration.bool("martlet.amqp.guest.remote") else {
            return .refused("guest logs in only from the machine of the node: add a user, or set martlet.amqp.guest.remote=true")
        }
        let image = replicas.image
        for mechanism in ScramMechanism.allCases {
            guard let stored = image.scramCredential(mechanism.rawValue, name) else { continue }
            return .slow(user) { Accounts.matches(password, stored, mechanism) }
        }
        let listed = listedUsers.compactMap { $0[name] }
        if listed.isEmpty, !hasFixedPassword(user), let hash = definition(of: user)?["password_hash"]?.string {
            return SaltedPassword(base64: hash)?.matches(password) ?? false ? .accepted(user) : .refused(Accounts.wrongPassword)
        }
        let own = name == defaultUser && listed.isEmpty ? [configuration["martlet.amqp.default.password"] ?? ""] : []
        guard (listed + own).contains(where: { areEqual(Array($0.utf8), password) }) else {
            return .refused(Accounts.wrongPassword)
        }
        guard own.isEmpty || isTrusted(user) || ["/", defaultHost].contains(where: { hasRights(user, in: $0) }) else {
            return .refused("\(name) cannot log in at a node with an authorizer before it has rights: martlet amqp rights set")
        }
        return .accepted(user)
    }

    private static func matches(_ password: [UInt8], _ stored: UserScramCredentialRecord, _ mechanism: ScramMechanism) -> Bool {
        let (salt, iterations) = (stored.salt.array, Int(stored.iterations))
        guard let text = String(validating: password, as: UTF8.self),
            let salted = try? mechanism.salted(text, salt, iterations: iterations),
            let given = try? ScramCredential(mechanism, saltedPassword: salted, salt: salt, iterations: iterations)
        else { return false }
        return areEqual(given.storedKey, stored.storedKey.array)
    }

    /// The passwords of each listener with PLAIN.
    private var listedUsers: [[String: String]] {
        configuration.saslListeners.compactMap { configuration.login($0, "PLAIN")?.users }
    }

    private func definition(of user: Name) -> FieldTable? {
        replicas.image.amqpDefinition(DefinitionKey(.user, "", user).text).flatMap { FieldTable(text: $0) }
    }

    /// The users that log in without a definition.
    var otherUsers: Set<Name> {
        let names = replicas.image.scramCredentials.map(\.name) + listedUsers.flatMap(\.keys) + [defaultUser]
        return Set(names.filter { !$0.isEmpty }.map { Name(cutting: $0) })
    }

    func isDefault(_ user: Name) -> Bool { !user.isEmpty && user.bytes.elementsEqual(defaultUser.utf8) }

    /// Whether the configuration or `martlet user` sets the password, so that no definition can.
    func hasFixedPassword(_ user: Name) -> Bool {
        hasClusterPassword(user) || isDefault(user) && configuration.origin(of: "martlet.amqp.default.password") != .defaultValue
    }

    func hasClusterPassword(_ user: Name) -> Bool {
        ScramMechanism.allCases.contains { replicas.image.scramCredential($0.rawValue, user.description) != nil }
            || listedUsers.contains { $0[user.description] != nil }
    }

    /// What a user may do in the management API. A trusted one is an administrator until it is given tags.
    func tags(of user: Name) -> [String] {
        definition(of: user)?["tags"]?.items.compactMap(\.string) ?? (isTrusted(user) ? [ApiUser.Role.administrator.rawValue] : [])
    }

    /// Whether a user may do everything where it has no rights of its own: a super user, and without an authorizer the default user.
    func isTrusted(_ user: Name) -> Bool {
        guard let access = replicas.node.access else { return isDefault(user) }
        // A user of AMQP alone is not the super user of its name.
        return access.policy.superUsers.contains(Principal(user: user.description))
            && (hasFixedPassword(user) || definition(of: user)?["password_hash"]?.string?.isEmpty ?? true)
    }

    private func hasRights(_ user: Name, in host: Name) -> Bool {
        replicas.image.amqpDefinition(DefinitionKey(.rights, host, user).text) != nil
    }

    func exists(host: Name) -> Bool {
        host == "/" || host == defaultHost || replicas.image.amqpDefinition(DefinitionKey(.host, host).text) != nil
    }

    /// Why a user who has logged in may not use a virtual host; nil if it may.
    func admissionError(_ terms: ClientTerms) -> AmqpError? {
        guard exists(host: terms.virtualHost) else { return AmqpError(.notAllowed, "vhost \(terms.virtualHost) not found") }
        guard !terms.isTrusted, !hasRights(terms.user, in: terms.virtualHost) else { return nil }
        return AmqpError(.notAllowed, "access to vhost '\(terms.virtualHost)' refused for user '\(terms.user)'")
    }
}
