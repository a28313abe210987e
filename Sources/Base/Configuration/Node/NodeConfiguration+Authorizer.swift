// Authorizer settings.

package import Basics

extension NodeConfiguration {
    /// The only supported value of `authorizer.class.name`.
    private static let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"

    /// Whether ACLs are enforced.
    package var hasAuthorizer: Bool { !trimmed(self[BrokerKeys.authorizerClassName]).isEmpty }

    /// Principals that bypass ACLs. Semicolon-separated because certificate names contain commas.
    package var superUsers: [Principal] { superUserNames.compactMap { Principal($0) } }

    private var superUserNames: [String] {
        self[BrokerKeys.superUsers].split(separator: ";").map { trimmed($0) }.filter { !$0.isEmpty }
    }

    func authorizerProblems() -> [ConfigurationProblem] {
        var problems: [ConfigurationProblem] = []
        let name = trimmed(self[BrokerKeys.authorizerClassName])
        if !name.isEmpty, name != NodeConfiguration.authorizer {
            problems.append(
                ConfigurationProblem(
                    key: "authorizer.class.name",
                    reason:
                        "names '\(name)', which Martlet does not have; expected \(NodeConfiguration.authorizer), whose rules it follows"
                ))
        }
        for text in superUserNames where Principal(text)?.name.isEmpty ?? true {
            problems.append(
                ConfigurationProblem(
                    key: "super.users",
                    reason: "has '\(text)' without a type; expected names like User:alice, with semicolons between them"
                ))
        }
        return problems
    }
}
