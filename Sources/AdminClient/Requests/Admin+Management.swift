// RabbitMQ's management API through a connection of Kafka's protocol, so that commands and the console need no other address or login
// (Docs/decisions/0006). Reading needs DESCRIBE_CONFIGS on the cluster, and all else ALTER_CONFIGS.

package import Bytes
import Channel
package import Client
import WireProtocol

/// A request of the management API.
package struct ManagementCall: Sendable {
    package enum Method: String, Sendable {
        case get = "GET", put = "PUT", post = "POST", delete = "DELETE"
    }

    /// The properties that a published message may have. The API would leave out others without a word.
    package static let propertyNames = [
        "content_type", "content_encoding", "delivery_mode", "priority", "correlation_id", "reply_to", "expiration", "message_id",
        "timestamp", "type", "user_id", "app_id",
    ]
    /// A broker reads 1 MiB of such a request.
    fileprivate static let bodyMax = 1_000_000

    package let method: Method
    package let target: String
    package let body: String

    /// `path` is what follows `/api`, in its parts.
    package init(_ method: Method, _ path: [String], query: [(name: String, value: String)] = [], body: Json? = nil) {
        let pairs = query.map { "\($0.name)=\(ManagementCall.encoded($0.value))" }.joined(separator: "&")
        target = path.map(ManagementCall.encoded).joined(separator: "/") + (pairs.isEmpty ? "" : "?" + pairs)
        (self.method, self.body) = (method, body?.text ?? "")
    }

    private static func encoded(_ text: String) -> String {
        text.utf8.map { byte in
            let character = Character(Unicode.Scalar(byte))
            let isPlain = character.isASCII && (character.isLetter || character.isNumber || "-._~".contains(character))
            return isPlain ? String(character) : (byte < 16 ? "%0" : "%") + String(byte, radix: 16, uppercase: true)
        }.joined()
    }

    /// `completion` gets the status and, after a blank, the body.
    fileprivate func send(by admin: Admin, completion: @escaping ResultHandler<String>) {
        let resource = ConfigResource.amqp("\(method.rawValue) \(target)")
        guard method != .get else {
            return admin.describeConfigs(resource) { completion($0.map { $0.compactMap(\.value).joined() }) }
        }
        let pieces = body.wirePieces.map { piece in IncrementalAlterConfigsRequest.AlterableConfig { $0.value = piece } }
        let request = IncrementalAlterConfigsRequest {
            $0.resources = [
                .init {
                    ($0.resourceType, $0.resourceName, $0.configs) = (resource.type, resource.name, pieces)
                }
            ]
        }
        // A POST must not be done twice. So the metadata find a broker that answers, first.
        admin.withMetadata(orFail: completion) { [method] _ in
            admin.client.request(request, to: .any, deadline: admin.deadline, isRepeatable: method != .post) { result in
                completion(
                    result.reading { response throws(ClientError) in
                        let item = response.responses.first
                        try (item?.errorCode ?? .unknownServerError).check(resource.title, item?.errorMessage)
                        return response.responses.compactMap(\.errorMessage).joined()
                    })
            }
        }
    }
}

extension WaitingClient {
    /// Returns the body of the response; `.null` if it has none. A status from 400 on is thrown as `.refused`, with its reason: 404 as
    /// `resourceNotFound`.
    package func manage(_ call: ManagementCall) throws(ClientError) -> JsonValue {
        guard call.body.utf8.count <= ManagementCall.bodyMax else {
            throw .refused(.messageTooLarge, "a request may have \(ManagementCall.bodyMax) bytes of JSON: send less at once")
        }
        let reply: String = try ask { call.send(by: $0, completion: $1) }
        guard let status = Int(reply.prefix(3)) else {
            throw .refused(
                .unsupportedVersion, "the broker has no management API: it runs Apache Kafka or an older release of Martlet")
        }
        return try ManagementCall.result(status: status, body: Array(reply.utf8.dropFirst(4)))
    }
}

extension ManagementCall {
    /// Parses a response, and throws for an error status as `manage` describes.
    package static func result(status: Int, body bytes: [UInt8]) throws(ClientError) -> JsonValue {
        guard let body = bytes.isEmpty ? .null : try? JsonReader.read(ByteSlice(bytes)) else {
            throw .refused(.corruptMessage, "the response of the broker is no JSON")
        }
        guard status >= 400 else { return body }
        let code: ErrorCode =
            status == 404
            ? .resourceNotFound : status == 503 ? .requestTimedOut : .invalidRequest
        throw .refused(code, body["detail"]?.text ?? body["reason"]?.text ?? "status \(status)")
    }
}
