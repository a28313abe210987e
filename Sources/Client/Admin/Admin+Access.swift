// Access rules (ACLs).

package import Access
import Basics
import Environment
import WireProtocol

extension Admin {
    package func listRules(_ filter: AccessFilter, completion: @escaping (Result<[AccessRule], ClientError>) -> Void) {
        client.request(filter.request, to: .any, deadline: deadline) { result in
            completion(
                result.flatMap { response in
                    let error = Self.error(response.errorCode, "the access rules", response.errorMessage)
                    return error.map { .failure($0) } ?? .success(AccessRule.rules(response))
                })
        }
    }

    /// Creates the rules that do not exist yet.
    package func createRules(_ rules: [AccessRule], completion: @escaping (Result<Void, ClientError>) -> Void) {
        client.request(CreateAclsRequest { $0.creations = rules.map(\.creation) }, to: .any, deadline: deadline) { result in
            completion(
                result.flatMap { response in
                    let error = zip(rules, response.results).compactMap { rule, result in
                        Self.error(result.errorCode, "\(rule)", result.errorMessage)
                    }.first
                    return error.map { .failure($0) } ?? .success(())
                })
        }
    }

    /// Deletes the rules that match a filter, and returns them.
    package func deleteRules(_ filters: [AccessFilter], completion: @escaping (Result<[AccessRule], ClientError>) -> Void) {
        client.request(DeleteAclsRequest { $0.filters = filters.map(\.deletion) }, to: .any, deadline: deadline) { result in
            completion(
                result.flatMap { response in
                    let error = response.filterResults.compactMap {
                        Self.error($0.errorCode, "the access rules", $0.errorMessage)
                    }.first
                    return error.map { .failure($0) } ?? .success(AccessRule.rules(response))
                })
        }
    }

    /// The settings of the authorizer, as a broker has them.
    package func accessPolicy(completion: @escaping (Result<AccessPolicy, ClientError>) -> Void) {
        client.refreshMetadata(topics: [], deadline: deadline) { [self] result in
            guard case .success(let metadata) = result, let broker = metadata.brokers.first else {
                return completion(result.map { _ in AccessPolicy() })
            }
            describeConfigs(.broker(broker.id)) { result in
                completion(
                    result.map { entries in
                        func value(_ key: String) -> String { entries.first { $0.name == key }?.value ?? "" }
                        let users = value("super.users").split(separator: ";").compactMap {
                            Principal($0.drop(while: \.isWhitespace))
                        }
                        return AccessPolicy(
                            superUsers: Set(users), allowsWithoutRules: value("allow.everyone.if.no.acl.found") == "true")
                    })
            }
        }
    }
}
