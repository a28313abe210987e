// Lists, creates and deletes ACLs.

package import Acl
import Basics
package import ClientCore
import KafkaProtocol

extension Admin {
    package func listAcls(_ filter: AccessFilter, completion: @escaping ResultHandler<[AccessRule]>) {
        send(filter.request, to: .any, completion: completion) { response throws(ClientError) in
            try response.errorCode.check("the access rules", message: response.errorMessage)
            return AccessRule.rules(response)
        }
    }

    /// Creates the rules that do not exist yet.
    package func createAcls(_ rules: [AccessRule], completion: @escaping ResultHandler<Void>) {
        let request = CreateAclsRequest { $0.creations = rules.map(\.creation) }
        send(request, to: .any, completion: completion) { response throws(ClientError) in
            for (rule, result) in zip(rules, response.results) {
                try result.errorCode.check("\(rule)", message: result.errorMessage)
            }
        }
    }

    /// Deletes the rules that match a filter, and returns them.
    package func deleteAcls(_ filters: [AccessFilter], completion: @escaping ResultHandler<[AccessRule]>) {
        let request = DeleteAclsRequest { $0.filters = filters.map(\.deletion) }
        send(request, to: .any, completion: completion) { response throws(ClientError) in
            for result in response.filterResults {
                try result.errorCode.check("the access rules", message: result.errorMessage)
            }
            return AccessRule.rules(response)
        }
    }

    /// The settings of the authorizer, as a broker has them.
    package func accessPolicy(completion: @escaping ResultHandler<AccessPolicy>) {
        withMetadata(orFail: completion) { metadata in
            guard let broker = metadata.brokers.first else { return completion(.success(AccessPolicy())) }
            describeConfigs(.broker(broker.id)) { completion($0.map(Self.policy)) }
        }
    }

    private static func policy(_ entries: [ConfigEntry]) -> AccessPolicy {
        let users = (entries["super.users"] ?? "").split(separator: ";").compactMap {
            Principal($0.drop(while: \.isWhitespace))
        }
        return AccessPolicy(
            superUsers: Set(users), allowsWithoutRules: entries["allow.everyone.if.no.acl.found"] == "true")
    }
}
