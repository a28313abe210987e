// Handles AlterUserScramCredentials. The controller stores only keys derived from the salted password, which are not
// sufficient to authenticate.

import Authorization
import Bytes
import Controller
package import KafkaProtocol
import Security

extension AlterUserScramCredentialsResponse.AlterUserScramCredentialsResult: ResultWithErrorMessage {}

extension AlterUserScramCredentialsRequest: ControllerRequest {
    package func handle(on driver: MetadataDriver, by _: Requester, completion: @escaping Completion) {
        do throws(SecurityError) {
            var keys: [ScramKeys] = []
            for upsertion in upsertions {
                let credential = try ScramCredential(
                    ScramMechanism(rawValue: upsertion.mechanism) ?? .sha256,
                    saltedPassword: upsertion.saltedPassword.array,
                    salt: upsertion.salt.array, iterations: Int(upsertion.iterations))
                keys.append(
                    ScramKeys(storedKey: ByteSlice(credential.storedKey), serverKey: ByteSlice(credential.serverKey)))
            }
            let derivedKeys = keys
            driver.submitClientRequest({ $0.alterScramCredentials(self, keys: derivedKeys) }, completion: completion)
        } catch {
            var response = errorResponse(.unsupportedSaslMechanism)
            for index in response.results.indices { response.results[index].errorMessage = "\(error)" }
            completion(.success(response))
        }
    }

    package func errorResponse(_ code: ErrorCode) -> Response {
        let names = Set(deletions.map(\.name) + upsertions.map(\.name)).sorted()
        return Response {
            $0.results = names.map { name in Response.AlterUserScramCredentialsResult(denied: code) { $0.user = name }
            }
        }
    }

    package func unsupportedResponse(_ reason: String) -> Response {
        Response { $0.results = errorResponse(.unsupportedVersion).results.explained(by: reason) }
    }

    package static func errorCodes(in response: Response) -> [ErrorCode] { response.results.map(\.errorCode) }
}
