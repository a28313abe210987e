// SCRAM credentials, stored as metadata records. The controller never receives plaintext passwords.

import Basics
package import Bytes
import ClusterImage
package import KafkaProtocol

/// The SCRAM keys derived from a salted password.
package struct ScramKeys: Sendable {
    package var storedKey: ByteSlice
    package var serverKey: ByteSlice

    package init(storedKey: ByteSlice, serverKey: ByteSlice) {
        self.storedKey = storedKey
        self.serverKey = serverKey
    }
}

extension Controller {
    /// The allowed range of SCRAM iteration counts.
    private static let scramIterations: ClosedRange<Int32> = 4096...16384
    private static let scramMechanisms: ClosedRange<Int8> = 1...2

    /// Handles AlterUserScramCredentials. `keys` holds the derived keys for each upsertion, in request order. A user is
    /// changed only if none of that user's entries has an error.
    package func alterScramCredentials(
        _ request: AlterUserScramCredentialsRequest, keys: [ScramKeys]
    ) -> ControllerResult<AlterUserScramCredentialsResponse> {
        typealias Result = AlterUserScramCredentialsResponse.AlterUserScramCredentialsResult
        var errors: [String: ApiError] = [:]
        var seen: Set<String> = []
        for (name, mechanism) in request.deletions.map({ ($0.name, $0.mechanism) })
            + request.upsertions.map({ ($0.name, $0.mechanism) })
        {
            let isKnown = Controller.scramMechanisms.contains(mechanism)
            if name.isEmpty { errors[name] = ApiError(.unacceptableCredential, message: "Username must not be empty") }
            if name.utf8.count > Principal.maxNameBytes {
                errors[name] = ApiError(
                    .unacceptableCredential,
                    message:
                        "The username is \(name.utf8.count) bytes long; at most \(Principal.maxNameBytes) are allowed")
            }
            if !isKnown {
                errors[name] = errors[name] ?? ApiError(.unsupportedSaslMechanism, message: "Unknown SCRAM mechanism")
            }
            if !seen.insert("\(mechanism) \(name)").inserted {
                errors[name] = ApiError(
                    .duplicateResource, message: "A user credential cannot be altered twice in the same request")
            }
        }
        for deletion in request.deletions where image.scramCredential(deletion.mechanism, user: deletion.name) == nil {
            errors[deletion.name] =
                errors[deletion.name]
                ?? ApiError(.resourceNotFound, message: "Attempt to delete a user credential that does not exist")
        }
        for upsertion in request.upsertions where !Controller.scramIterations.contains(upsertion.iterations) {
            let reason =
                upsertion.iterations < Controller.scramIterations.lowerBound
                ? "Too few iterations" : "Too many iterations"
            errors[upsertion.name] = errors[upsertion.name] ?? ApiError(.unacceptableCredential, message: reason)
        }
        var records = request.deletions.filter { errors[$0.name] == nil }.map { deletion in
            VersionedRecord(
                .removeUserScramCredential(
                    RemoveUserScramCredentialRecord {
                        $0.name = deletion.name
                        $0.mechanism = deletion.mechanism
                    }), version: 0)
        }
        for (upsertion, keys) in zip(request.upsertions, keys) where errors[upsertion.name] == nil {
            records.append(
                VersionedRecord(
                    .userScramCredential(
                        UserScramCredentialRecord {
                            $0.name = upsertion.name
                            $0.mechanism = upsertion.mechanism
                            $0.salt = upsertion.salt
                            $0.storedKey = keys.storedKey
                            $0.serverKey = keys.serverKey
                            $0.iterations = upsertion.iterations
                        }), version: 0))
        }
        var listed: Set<String> = []
        let names = (request.deletions.map(\.name) + request.upsertions.map(\.name)).filter {
            listed.insert($0).inserted
        }
        var decision = ControllerResult(records: records, response: AlterUserScramCredentialsResponse())
        let sizeError = decision.batchSizeError()
        if sizeError != nil { decision.records = [] }
        decision.response.results = names.map { name in
            Result {
                let error = sizeError ?? errors[name]
                $0.user = name
                $0.errorCode = error?.code ?? .none
                $0.errorMessage = error?.message
            }
        }
        return decision
    }
}
