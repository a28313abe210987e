// A recorded request with Kafka's response.

import Basics
import Bytes
import Foundation
import KafkaProtocol

struct Exchange {
    let turn: Golden.Turn
    let key: ApiKey
    /// The recorded response, as bytes and decoded.
    let answer: ByteSlice
    let fields: FieldDump

    init?(_ turn: Golden.Turn, _ answer: Golden.Turn) throws {
        guard let key = ApiKey(rawValue: turn.apiKey) else { return nil }
        self.turn = turn
        self.key = key
        self.answer = ByteSlice([UInt8](answer.frame))
        fields = try readResponse(self.answer, key, turn.version).fields
    }

    /// A request that was recorded without a conversation, with its response.
    init(single request: Golden.Frame) throws {
        var answer = request
        answer.file = request.file.replacing("-req-", with: "-res-")
        answer.isRequest = false
        guard let exchange = try Exchange(try Golden.Turn(request), try Golden.Turn(answer)) else {
            throw TestFailure("\(request.file) is no request")
        }
        self = exchange
    }

    /// The errors in the recorded response.
    var errors: Set<Int64> { fields.errors }
    var apiName: String { key.name }

    func request<Request: RequestMessage>(_ type: Request.Type) throws -> Request {
        try readRequest(type, ByteSlice([UInt8](turn.frame)))
    }

    func response<Response: ResponseMessage>(_: Response.Type) throws -> Response {
        var reader = ByteReader(answer)
        _ = try ResponseHeader(from: &reader, version: key.responseHeaderVersion(turn.version))
        return try Response(checking: &reader, version: turn.version)
    }
}

extension ApiKey {
    /// Kafka's name of the API.
    var name: String { String(requestType.messageName.dropLast("Request".count)) }
}
