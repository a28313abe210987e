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
                        "'\(name)' is not supported; use \(NodeConfiguration.authorizer), which Martlet implements"
                ))
        }
        for text in superUserNames where Principal(text)?.name.isEmpty ?? true {
            problems.append(
                ConfigurationProblem(
                    key: "super.users",
                    reason: """
                        '\(text)' has no principal type; expected a semicolon-separated list of principals such \
                        as User:alice
                        """
                ))
        }
        return problems
    }
}
