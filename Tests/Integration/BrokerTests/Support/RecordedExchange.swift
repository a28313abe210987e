// A recorded request with Kafka's response.

import Basics
import Bytes
import Foundation
import KafkaProtocol

struct RecordedExchange {
    let requestFrame: Golden.SessionFrame
    let key: ApiKey
    /// The recorded response, as bytes and decoded.
    let responseFrame: ByteSlice
    let fields: FieldDump

    init?(_ requestFrame: Golden.SessionFrame, _ responseFrame: Golden.SessionFrame) throws {
        guard let key = ApiKey(rawValue: requestFrame.apiKey) else { return nil }
        self.requestFrame = requestFrame
        self.key = key
        self.responseFrame = ByteSlice([UInt8](responseFrame.frame))
        fields = try readResponse(self.responseFrame, key, requestFrame.version).fields
    }

    /// Loads a standalone request (one recorded outside a session) and its response.
    init(single request: Golden.Frame) throws {
        var responseFrame = request
        responseFrame.file = request.file.replacing("-req-", with: "-res-")
        responseFrame.isRequest = false
        guard
            let exchange = try RecordedExchange(
                try Golden.SessionFrame(request), try Golden.SessionFrame(responseFrame))
        else {
            throw TestFailure("\(request.file) is no request")
        }
        self = exchange
    }

    /// The errors in the recorded response.
    var errors: Set<Int64> { fields.errors }
    var apiName: String { key.name }

    func request<Request: RequestMessage>(_ type: Request.Type) throws -> Request {
        try readRequest(type, ByteSlice([UInt8](requestFrame.frame)))
    }

    func response<Response: ResponseMessage>(_: Response.Type) throws -> Response {
        var reader = ByteReader(responseFrame)
        _ = try ResponseHeader(from: &reader, version: key.responseHeaderVersion(requestFrame.version))
        return try Response(checking: &reader, version: requestFrame.version)
    }
}

extension ApiKey {
    /// The API's name in Kafka, such as "Produce".
    var name: String { String(requestType.messageName.dropLast("Request".count)) }
}
