// The fuzzers of the messages, by what they are for. The first two bytes choose one of the kind, the third its version,
// the rest is decoded. What decodes must be written in exactly the size that was promised, and must decode again to the
// same value.

import Bytes
import ClientTelemetry
import FuzzDriver
import KafkaProtocol

@main
enum FuzzProtocol {
    static func main() {
        drive([
            Entry("request") { fuzz(&$0, [.request]) },
            Entry("response") { fuzz(&$0, [.response]) },
            Entry("header") { fuzzHeader($0.all()) },
            Entry("metadata-record") { fuzzMetadataRecord($0.all()) },
            Entry("coordinator-record") { fuzz(&$0, [.key, .value]) },
            // What members give each other, and what the quorum writes beside its log.
            Entry("data") { fuzz(&$0, [.data]) },
            Entry("client-metrics") { fuzzClientMetrics($0.all()) },
        ])
    }
}

private let messages = Dictionary(grouping: Messages.all) { $0.kind }

private func fuzz(_ input: inout Input, _ kinds: [MessageKind]) {
    let candidates = kinds.flatMap { messages[$0] ?? [] }
    let type = candidates[input.wideChoice(candidates.count)]
    let versions = type.versions
    let version = versions.lowerBound + Int16(input.byte()) % Int16(versions.count)
    check(type, ByteSlice(input.all()), version)
}

private func check<Body: Message>(_ type: Body.Type, _ bytes: ByteSlice, _ version: Int16) {
    guard let message = try? Body(decoding: bytes, version: version) else { return }
    let encoded = message.encoded(version: version)
    precondition(encoded.count == message.encodedSize(version: version), "\(Body.messageName) v\(version): size")
    guard let again = try? Body(decoding: encoded, version: version) else {
        preconditionFailure("\(Body.messageName) v\(version): what was written cannot be read")
    }
    precondition(again.encoded(version: version) == encoded, "\(Body.messageName) v\(version): other bytes")
    _ = message.dump(version: version)
}

/// A frame as the broker takes it: the header says what follows.
private func fuzzHeader(_ bytes: [UInt8]) {
    var reader = ByteReader(ByteSlice(bytes))
    guard let header = try? RequestHeader(from: &reader), let key = header.apiKey else { return }
    _ = key.responseHeaderVersion(header.requestApiVersion)
    _ = SingleFetchRequest(reader, version: header.requestApiVersion)?.topicName(in: reader)
    _ = SingleProduceRequest(reader, version: header.requestApiVersion)?.records
    read(key.requestType, &reader, header.requestApiVersion)
}

private func read<Body: Message>(_ type: Body.Type, _ reader: inout ByteReader, _ version: Int16) {
    _ = try? Body(checking: &reader, version: version)
}

/// A record as it stands in the metadata log, with its framing.
private func fuzzMetadataRecord(_ bytes: [UInt8]) {
    let bytes = ByteSlice(bytes)
    guard let record = try? MetadataRecord(decoding: bytes), let version = MetadataRecord.version(of: bytes) else {
        return
    }
    let encoded = record.encoded(version: version)
    guard let again = try? MetadataRecord(decoding: encoded) else { preconditionFailure("a record reads as written") }
    precondition(again.encoded(version: version) == encoded, "a record reads as written")
}

/// What a client pushes, unpacked. However it is nested, there are no more values than wanted.
private func fuzzClientMetrics(_ bytes: [UInt8]) {
    guard let metrics = try? ClientMetric.decodeAll(in: ByteSlice(bytes), maxCount: 50) else { return }
    precondition(metrics.count <= 50, "no more values than wanted")
    precondition(metrics.allSatisfy { $0.name.utf8.count <= 600 && $0.labels.utf8.count <= 12_000 }, "texts are short")
}
