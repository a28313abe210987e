// Tests that the single-partition Produce fast path matches the general codec in every version.

import Basics
import Bytes
import KafkaProtocol
import Testing

private let records = ByteSlice((0..<150).map { UInt8($0) })

/// Returns a request for partition 7 of one topic, modified by `change`.
private func request(_ version: Int16, _ change: (inout ProduceRequest) -> Void = { _ in }) -> ProduceRequest {
    var request = ProduceRequest {
        $0.acks = -1
        $0.timeoutMs = 30_000
        $0.topicData = [
            ProduceRequest.TopicProduceData {
                if version < 13 { $0.name = "zürich" } else { $0.topicId = Uuid(high: 3, low: 4) }
                $0.partitionData = [
                    ProduceRequest.PartitionProduceData {
                        $0.index = 7
                        $0.records = .bytes(records)
                    }
                ]
            }
        ]
    }
    change(&request)
    return request
}

private func read(_ request: ProduceRequest, _ version: Int16) -> SingleProduceRequest? {
    SingleProduceRequest(ByteReader(request.encoded(version: version)), version: version)
}

struct SingleProduceTests {
    @Test(arguments: ProduceRequest.versions) func `the fast path decodes a single-partition request`(version: Int16)
        throws
    {
        let found = try #require(read(request(version), version))
        #expect(found.acks == -1 && found.timeoutMs == 30_000 && found.partition == 7 && found.records == records)
        #expect(found.topicName?.string == (version < 13 ? "zürich" : nil))
        #expect(found.topicId == (version < 13 ? .zero : Uuid(high: 3, low: 4)))
    }

    @Test(arguments: ProduceRequest.versions) func `other and malformed requests fall back to the general decoder`(
        version: Int16
    ) {
        typealias Change = (inout ProduceRequest) -> Void
        let others: [Change] = [
            { $0.transactionalId = "t" }, { $0.topicData = [] }, { $0.topicData.append($0.topicData[0]) },
            { $0.topicData[0].partitionData = [] },
            { $0.topicData[0].partitionData.append($0.topicData[0].partitionData[0]) },
            { $0.topicData[0].partitionData[0].records = .none },
        ]
        for (index, change) in others.enumerated() {
            #expect(read(request(version, change), version) == nil, "form \(index)")
        }
        let bytes = request(version).encoded(version: version)
        for count in 0..<bytes.count {
            #expect(SingleProduceRequest(ByteReader(bytes.prefix(count)), version: version) == nil, "\(count) bytes")
        }
        for version in [-1, ProduceRequest.versions.upperBound + 1] {
            #expect(SingleProduceRequest(ByteReader(bytes), version: version) == nil)
        }
    }

    @Test func `unknown tagged fields fall back to the general decoder`() {
        var bytes = request(9).encoded(version: 9).array
        // The last byte counts the tagged fields of the whole request.
        bytes.replaceSubrange(bytes.count - 1..<bytes.count, with: [1, 99, 1, 0])
        #expect(SingleProduceRequest(ByteReader(ByteSlice(bytes)), version: 9) == nil)
    }

    @Test(arguments: ProduceResponse.versions) func `the fast path response matches the general encoding`(
        version: Int16
    ) {
        var short = SingleProduceResponse()
        short.topicName = "zürich"
        short.topicId = Uuid(high: 3, low: 4)
        short.partition = 7
        short.baseOffset = 1 << 40
        short.logAppendTimeMs = 1_700_000_000_000
        short.logStartOffset = 12
        let result = ProduceResponse.PartitionProduceResponse {
            $0.index = 7
            $0.baseOffset = 1 << 40
            $0.logAppendTimeMs = 1_700_000_000_000
            $0.logStartOffset = 12
        }
        let topic = ProduceResponse.TopicProduceResponse {
            $0.name = short.topicName
            $0.topicId = short.topicId
            $0.partitionResponses = [result]
        }
        let general = ProduceResponse { $0.responses = [topic] }
        var spare = Memory(capacity: 0)
        let frame = short.frame(version: version, correlationId: 5, spare: &spare)
        #expect(flattened(frame) == flattened(general.frame(version: version, correlationId: 5)))
    }

    @Test func `a response buffer is reused only after the response is sent`() {
        var spare = Memory(capacity: 0)
        var first = SingleProduceResponse().frame(version: 9, correlationId: 1, spare: &spare)
        let expected = flattened(first)
        _ = SingleProduceResponse().frame(version: 9, correlationId: 2, spare: &spare)
        #expect(flattened(first) == expected)
        // Larger than the writer would make it.
        spare = Memory(capacity: 500)
        first = SingleProduceResponse().frame(version: 9, correlationId: 1, spare: &spare)
        #expect(flattened(first) == expected && spare.capacity == 500)
    }
}

struct RequestHeaderTests {
    @Test func `a header is read the same, whatever the last client id was`() throws {
        for key in [ApiKey.produce, .fetch] {
            for version in [key.flexibleFrom - 1, key.flexibleFrom] {
                for clientId in [nil, "", "client", "client-2", String(repeating: "ü", count: 40)] {
                    let header = RequestHeader {
                        $0.requestApiKey = key.rawValue
                        $0.requestApiVersion = version
                        $0.correlationId = 77
                        $0.clientId = clientId
                    }
                    let bytes = header.encoded(version: key.requestHeaderVersion(version))
                    for last in [nil, "", "client", "client-2", String(repeating: "ü", count: 40)] {
                        var reader = ByteReader(bytes)
                        #expect(try RequestHeader(from: &reader, lastClientId: last) == header)
                        #expect(reader.remaining == 0)
                        for count in 0..<bytes.count {
                            var short = ByteReader(bytes.prefix(count))
                            #expect(throws: DecodeError.self) { try RequestHeader(from: &short, lastClientId: last) }
                        }
                    }
                }
            }
        }
    }
}

struct FrameTests {
    @Test(arguments: [0, 40, 300, 5_000]) func `the frame length covers all chunks`(count: Int) throws {
        let large = request(8) {
            $0.topicData[0].partitionData[0].records = .bytes(ByteSlice([UInt8](repeating: 9, count: count)))
        }
        let names = request(8) { $0.topicData[0].name = String(repeating: "n", count: count) }
        for message in [large, names] {
            let pieces = message.frame(version: 8, correlationId: 5, clientId: "c")
            let total = pieces.reduce(0) { $0 + $1.count }
            guard case .bytes(let first) = pieces.first else {
                throw DecodeError(.invalidText, position: 0, path: "no bytes")
            }
            #expect(Int(first.load(Int32.self, at: 0)) == total - 4)
        }
    }
}
