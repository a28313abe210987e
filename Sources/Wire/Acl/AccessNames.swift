// Parses and formats ACL names as Kafka's tools do. Parsing ignores case and separators.

package protocol AccessName: CaseIterable, Sendable {
    /// The name in capital letters, with underscores.
    var name: String { get }
}

extension AccessName {
    /// Reads `ALTER_CONFIGS`, `AlterConfigs`, `alter-configs` and the like.
    package init?(_ text: String) {
        func plain(_ text: String) -> String { text.lowercased().filter { $0.isLetter } }
        guard let found = Self.allCases.first(where: { plain($0.name) == plain(text) }) else { return nil }
        self = found
    }
}

/// `alterConfigs` as `ALTER_CONFIGS`.
private func capitals(_ name: String) -> String {
    name.reduce(into: "") { result, letter in result += letter.isUppercase ? "_\(letter)" : letter.uppercased() }
}

extension AccessOperation: AccessName {
    package var name: String { capitals("\(self)") }
}

extension ResourceType: AccessName {
    package var name: String { capitals("\(self)") }
}

extension PatternType: AccessName {
    package var name: String { capitals("\(self)") }
}

extension Permission: AccessName {
    package var name: String { capitals("\(self)") }
}

extension AccessRule: CustomStringConvertible {
    package var description: String {
        let names = pattern == .prefixed ? "\(name)*" : name
        return "\(permission.name) \(principal) \(operation.name) on \(type.name) \(names)"
            + (host == "*" ? "" : " from \(host)")
    }
}

extension AclDecision {
    /// Why a request was allowed or not.
    package var reason: String {
        switch self {
        case .superUser: "super user"
        case .allowed(let rule), .denied(let rule): "\(rule)"
        case .noRules(true): "no rule for the resource; allow.everyone.if.no.acl.found is true"
        case .noRules(false): "no rule for the resource"
        case .notAllowed: "no rule allows it"
        }
    }
}
