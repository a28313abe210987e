// DescribeUserScramCredentials: the users with SCRAM credentials. The controller handles changes.

import ClusterImage
import KafkaApi
import KafkaProtocol
import ReplicaManagement

enum ScramUsersHandler {
    private typealias Result = DescribeUserScramCredentialsResponse.DescribeUserScramCredentialsResult

    /// Lists users and their mechanisms. Each explicitly requested user without credentials gets an error.
    static func describe(_ request: DescribeUserScramCredentialsRequest, call: Call) {
        let credentialsByUser = Dictionary(grouping: call.shard.view.image.scramCredentials, by: \.name)
        let counts = Dictionary((request.users ?? []).map { ($0.name, 1) }, uniquingKeysWith: +)
        let names = counts.isEmpty ? credentialsByUser.keys.sorted() : counts.keys.sorted()
        call.respond(
            DescribeUserScramCredentialsResponse {
                $0.results = names.map {
                    result($0, credentials: credentialsByUser[$0], isRepeated: counts[$0, default: 0] > 1)
                }
            })
    }

    private static func result(_ name: String, credentials: [UserScramCredentialRecord]?, isRepeated: Bool) -> Result {
        Result {
            $0.user = name
            if isRepeated {
                $0.errorCode = .duplicateResource
                $0.errorMessage =
                    "Cannot describe SCRAM credentials for the same user twice in a single request: \(name)"
            } else if let credentials {
                $0.credentialInfos = credentials.map { credential in
                    DescribeUserScramCredentialsResponse.CredentialInfo {
                        $0.mechanism = credential.mechanism
                        $0.iterations = credential.iterations
                    }
                }
            } else {
                $0.errorCode = .resourceNotFound
                $0.errorMessage = "Attempt to describe a user credential that does not exist: \(name)"
            }
        }
    }
}
