// Malformed requests: truncated, with impossible lengths, versions and arrays, wrong checksums, or random bytes. The
// broker must respond to what it can decode, close the connection for anything else, and serve other clients meanwhile.
// `Tests/System/security/test_malformed.py` checks the memory of the process.

import KafkaAdminApi
import Basics
import Broker
import Bytes
import Foundation
import Records
import Testing
import KafkaProtocol

/// How Kafka reacts to a request.
private enum ExpectedOutcome: Equatable {
    case closed
    /// A response in the version of the request, possibly only after the request's timeout.
    case answered(ApiKey, Int16, correlationId: Int32, mayWait: Bool = false)
    /// The response to an unsupported ApiVersions version: encoded as version 0 and listing the supported range.
    case unsupportedVersion(correlationId: Int32)
    /// No response, since the produce has acks=0. The connection may close after an error.
    case noAnswer

    var mayBeSilent: Bool {
        switch self {
        case .answered(_, _, _, let mayWait): mayWait
        case .noAnswer: true
        default: false
        }
    }

    /// The error codes each API may return, given that the topics, groups, brokers and voters in the requests do not
    /// exist.
    static let errors: [ApiKey: Set<ErrorCode>] = [
        .produce: [.unknownTopicOrPartition, .unknownTopicId],
        .fetch: [.none, .unknownTopicOrPartition, .unknownTopicId, .fetchSessionIdNotFound],
        .listOffsets: [.unknownTopicOrPartition, .invalidRequest], .offsetForLeaderEpoch: [.unknownTopicOrPartition],
        .metadata: [.none, .unknownTopicOrPartition, .unknownTopicId, .invalidTopicException],
        .deleteTopics: [.unknownTopicOrPartition, .invalidRequest], .deleteRecords: [.unknownTopicOrPartition],
        .createTopics: [.none, .invalidRequest], .createPartitions: [.none, .unknownTopicOrPartition],
        .alterConfigs: [.unknownTopicOrPartition, .invalidConfig], .electLeaders: [.none, .unknownTopicOrPartition],
        .incrementalAlterConfigs: [.none, .unknownTopicOrPartition, .invalidConfig, .invalidRequest],
        .describeConfigs: [.none, .unknownTopicOrPartition, .invalidRequest],
        .listConfigResources: [.none, .unsupportedVersion],
        .alterReplicaLogDirs: [.logDirNotFound], .describeLogDirs: [.none], .apiVersions: [.none],
        .initProducerId: [.none, .invalidRequest], .offsetCommit: [.unknownTopicId],
        .offsetFetch: [.notCoordinator, .unstableOffsetCommit],
        .offsetDelete: [.notCoordinator], .joinGroup: [.notCoordinator], .syncGroup: [.notCoordinator],
        .heartbeat: [.notCoordinator], .leaveGroup: [.notCoordinator], .deleteGroups: [.notCoordinator],
        .describeGroups: [.notCoordinator], .listGroups: [.none], .consumerGroupDescribe: [.notCoordinator],
        .describeProducers: [.unknownTopicOrPartition],
        .addPartitionsToTxn: [
            .none, .unknownTopicOrPartition, .invalidRequest, .notCoordinator, .operationNotAttempted,
        ],
        .addOffsetsToTxn: [.coordinatorNotAvailable, .invalidRequest], .endTxn: [.notCoordinator, .invalidRequest],
        .txnOffsetCommit: [.unknownTopicOrPartition, .unknownTopicId],
        .writeTxnMarkers: [.none, .unknownTopicOrPartition],
        .listTransactions: [.none, .invalidRegularExpression], .describeTransactions: [.notCoordinator],
        .consumerGroupHeartbeat: [.notCoordinator], .unregisterBroker: [.brokerIdNotRegistered],
        .unregisterController: [.controllerIdNotRegistered], .addRaftVoter: [.inconsistentClusterId],
        .removeRaftVoter: [.inconsistentClusterId, .voterNotFound],
        .findCoordinator: [.none, .coordinatorNotAvailable, .invalidRequest, .unsupportedVersion],
        .alterPartitionReassignments: [.none, .unknownTopicOrPartition],
        .listPartitionReassignments: [.none, .unknownTopicOrPartition],
        .updateFeatures: [.none, .invalidUpdateVersion],
        .describeTopicPartitions: [.none, .unknownTopicOrPartition, .invalidTopicException, .invalidRequest],
        .describeQuorum: [.none, .unknownTopicOrPartition],
        .describeCluster: [.none, .mismatchedEndpointType, .unsupportedEndpointType],
        .saslHandshake: [.illegalSaslState], .saslAuthenticate: [.illegalSaslState],
        .describeUserScramCredentials: [.none, .resourceNotFound],
        .alterUserScramCredentials: [.none, .unacceptableCredential, .unsupportedSaslMechanism, .resourceNotFound],
        .describeClientQuotas: [.none, .invalidRequest, .unsupportedVersion],
        .alterClientQuotas: [.none, .invalidRequest],
        .describeAcls: [.securityDisabled], .createAcls: [.securityDisabled], .deleteAcls: [.securityDisabled],
        .createDelegationToken: [.delegationTokenRequestNotAllowed],
        .renewDelegationToken: [.delegationTokenRequestNotAllowed],
        .expireDelegationToken: [.delegationTokenRequestNotAllowed],
        .describeDelegationToken: [.delegationTokenRequestNotAllowed],
        .streamsGroupHeartbeat: [.notCoordinator], .streamsGroupDescribe: [.notCoordinator],
        .streamsGroupTopologyDescriptionUpdate: [.unsupportedVersion],
        .shareGroupHeartbeat: [.notCoordinator], .shareGroupDescribe: [.notCoordinator],
        .describeShareGroupOffsets: [.none, .notCoordinator], .alterShareGroupOffsets: [.notCoordinator],
        .deleteShareGroupOffsets: [.notCoordinator],
        .shareFetch: [.none, .invalidRequest, .unknownTopicId, .shareSessionNotFound, .invalidShareSessionEpoch],
        .shareAcknowledge: [.invalidRequest, .shareSessionNotFound, .invalidShareSessionEpoch],
        .initializeShareGroupState: [.notCoordinator], .readShareGroupState: [.notCoordinator],
        .writeShareGroupState: [.notCoordinator], .deleteShareGroupState: [.notCoordinator],
        .readShareGroupStateSummary: [.notCoordinator], .getTelemetrySubscriptions: [.none],
        .pushTelemetry: [.none, .invalidRequest, .unknownSubscriptionId, .throttlingQuotaExceeded],
    ]
}

/// A malformed request as sent on the wire, including any length prefix.
private struct MalformedInput {
    var label: String
    var bytes: [UInt8]
    /// Whether the test half-closes the connection after sending, possibly in mid-frame.
    var halfCloses = false
    var outcome = ExpectedOutcome.closed

    /// Derives the expected outcome by decoding the bytes, because a random mutation can still be a valid request.
    static func inferringOutcome(_ label: String, _ bytes: [UInt8], halfCloses: Bool = false) -> MalformedInput {
        MalformedInput(label: label, bytes: bytes, halfCloses: halfCloses, outcome: outcome(of: bytes))
    }

    /// Returns the expected reaction to the first frame in a stream.
    private static func outcome(of stream: [UInt8]) -> ExpectedOutcome {
        let length = stream.count < 4 ? -1 : Int(ByteSlice(stream).load(Int32.self, at: 0))
        guard length >= 0, length <= stream.count - 4 else { return .closed }
        var reader = ByteReader(ByteSlice(stream[4..<4 + length]))
        guard let header = try? RequestHeader(from: &reader), let key = header.apiKey,
            let versions = ProtocolSupport.served[header.requestApiKey]
        else { return .closed }
        let version = header.requestApiVersion
        guard versions.contains(version) else {
            return key == .apiVersions ? .unsupportedVersion(correlationId: header.correlationId) : .closed
        }
        guard isReadable(key.requestType, reader, version) else { return .closed }
        if key == .produce, (try? ProduceRequest(checking: &reader, version: version))?.acks == 0 { return .noAnswer }
        let wait = key == .fetch ? (try? FetchRequest(checking: &reader, version: version))?.maxWaitMs ?? 0 : 0
        return .answered(key, version, correlationId: header.correlationId, mayWait: wait > 0)
    }

    private static func isReadable<Body: Message>(_ type: Body.Type, _ reader: ByteReader, _ version: Int16) -> Bool {
        var reader = reader
        return (try? Body(checking: &reader, version: version)) != nil
    }
}

@Suite struct MalformedRequestTests {
    private static let seed: UInt64 = 20_261_121

    @Test func `expected errors are listed for every supported API`() {
        let unknown = ProtocolSupport.served.keys.compactMap { ApiKey(rawValue: $0) }.filter {
            ExpectedOutcome.errors[$0] == nil
        }
        #expect(unknown.isEmpty, "add them to ExpectedOutcome.errors")
    }

    @Test func `survives a corpus of malformed requests`() throws {
        let corpus = try MalformedRequestTests.corpus()
        #expect(corpus.count >= 400)
        try withBroker(["auto.create.topics.enable": "false"]) { broker in
            let healthyClient = try Peer(port: broker.port)
            try healthyClient.create("t")
            _ = try healthyClient.produce(batch(), to: "t")
            var outcomes = (answered: 0, closed: 0, silent: 0)
            for (index, request) in corpus.enumerated() {
                let peer = try Peer(port: broker.port)
                if request.outcome.mayBeSilent { peer.setReceiveTimeout(milliseconds: 30) }
                peer.write(request.bytes)
                if request.halfCloses { peer.halfClose() }
                let reply = peer.receive()
                #expect(
                    Self.matches(reply, request.outcome),
                    "\(request.label): \(reply) where Kafka has \(request.outcome)")
                switch reply {
                case .frame: outcomes.answered += 1
                case .closed: outcomes.closed += 1
                case .silence: outcomes.silent += 1
                }
                if index % 20 == 0 { #expect(try healthyClient.records("t").count == 3, "after \(request.label)") }
            }
            #expect(try healthyClient.records("t").count == 3)
            print("malformed requests: \(corpus.count), \(outcomes)")
        }
    }

    private static func matches(_ reply: Reply, _ outcome: ExpectedOutcome) -> Bool {
        switch (reply, outcome) {
        case (.closed, .closed), (.closed, .noAnswer): return true
        case (.silence, _): return outcome.mayBeSilent
        case (.frame(let frame), .answered(let key, let version, let id, _)):
            guard let response = try? readResponse(frame, key, version), let errors = ExpectedOutcome.errors[key] else {
                return false
            }
            return response.id == id && response.fields.errors.isSubset(of: errors.map { Int64($0.rawValue) })
        case (.frame(let frame), .unsupportedVersion(let id)):
            let response = try? readResponse(frame, .apiVersions, 0)
            return response?.id == id && response?.fields.errors == [Int64(ErrorCode.unsupportedVersion.rawValue)]
        default: return false
        }
    }

    @Test func `a produce with a wrong checksum or invalid records gets an error`() throws {
        try withBroker { broker in
            let peer = try Peer(port: broker.port)
            try peer.create("t")
            var random = SeededRandom(seed: MalformedRequestTests.seed)
            let good = try batch(.gzip, count: 20).array
            for _ in 0..<100 {
                var bytes = good
                // Corrupt only bytes after the leader epoch, because the leader overwrites that field.
                let position = Int.random(in: 16..<bytes.count, using: &random)
                bytes[position] ^= UInt8.random(in: 1...255, using: &random)
                let response = try peer.produce(ByteSlice(bytes), to: "t")
                #expect(response.errorCode != .none, "byte \(position)")
            }
            for _ in 0..<100 {
                var bytes = good
                for _ in 0..<8 {
                    bytes[Int.random(in: 61..<bytes.count, using: &random)] = UInt8.random(in: 0...255, using: &random)
                }
                // Fix the checksum, so that only record validation can detect the corruption.
                let slice = ByteSlice(bytes)
                slice.patch(slice.dropFirst(21).crc32c(), at: 17)
                _ = try peer.produce(slice, to: "t")
            }
            #expect(try peer.produce(batch(), to: "t").errorCode == .none)
        }
    }

    @Test func `a decompression bomb is rejected`() throws {
        try withBroker { broker in
            let peer = try Peer(port: broker.port)
            try peer.create("t", ["max.message.bytes": "1000000"])
            let zeros = ByteSlice([UInt8](repeating: 0, count: 200 << 20))
            let bomb = try CompressedBomb.batch(zeros)
            #expect(bomb.count < 1_000_000)
            #expect(try peer.produce(bomb, to: "t").errorCode == .invalidRecord)
        }
    }

    // MARK: Corpus

    private static func prefixed(_ frame: [UInt8], length: Int? = nil) -> [UInt8] {
        let count = UInt32(truncatingIfNeeded: length ?? frame.count)
        return [24, 16, 8, 0].map { UInt8(truncatingIfNeeded: count >> $0) } + frame
    }

    /// Returns recorded requests in the oldest and newest version of each supported API.
    private static func samples() throws -> [(name: String, key: ApiKey, bytes: [UInt8])] {
        var found: [Int16: [Golden.Frame]] = [:]
        for frame in try Golden.frames() where frame.isRequest && frame.answered == "yes" {
            if ProtocolSupport.served[frame.key]?.contains(frame.version) ?? false {
                found[frame.key, default: []].append(frame)
            }
        }
        var samples: [(name: String, key: ApiKey, bytes: [UInt8])] = []
        for (number, frames) in found.sorted(by: { $0.key < $1.key }) {
            guard let key = ApiKey(rawValue: number) else { continue }
            let sorted = frames.sorted { ($0.version, $0.file) < ($1.version, $1.file) }
            for frame in [sorted[0], sorted[sorted.count - 1]] {
                samples.append((frame.file, key, try Golden.bytes("wire/\(frame.file)")))
            }
        }
        return samples
    }

    private static func corpus() throws -> [MalformedInput] {
        var random = SeededRandom(seed: seed)
        var corpus = invalidFrames()
        for (name, key, bytes) in try samples() {
            for part in 1..<8 {
                let truncated = Array(bytes.prefix(bytes.count * part / 8))
                corpus.append(.inferringOutcome("\(name) cut to \(truncated.count)", prefixed(truncated)))
                if part % 3 == 0 {
                    corpus.append(
                        MalformedInput(
                            label: "\(name) ended at \(truncated.count)",
                            bytes: prefixed(truncated, length: bytes.count),
                            halfCloses: true))
                }
            }
            for version: Int16 in [-1, 99, .max, .min] where key != .apiVersions {
                let slice = ByteSlice(bytes)
                slice.patch(version, at: 2)
                corpus.append(MalformedInput(label: "\(name) as version \(version)", bytes: prefixed(slice.array)))
            }
            // Skip these APIs, where a mutation could yield a valid request for thousands of partitions.
            guard key != .createTopics, key != .createPartitions else { continue }
            for _ in 0..<6 { corpus.append(withExtremeValue(name, bytes, &random)) }
        }
        return corpus
    }

    /// A frame with an extreme number somewhere after its header.
    private static func withExtremeValue(_ name: String, _ bytes: [UInt8], _ random: inout SeededRandom)
        -> MalformedInput
    {
        let values: [[UInt8]] = [
            [0x7f, 0xff, 0xff, 0xff], [0xff, 0xff, 0xff, 0xfe], [0xff, 0xff, 0xff, 0xff, 0x0f], [0x80, 0, 0, 0],
            [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff],
        ]
        var bytes = bytes
        let value = values[Int.random(in: 0..<values.count, using: &random)]
        let position = Int.random(in: min(8, bytes.count - 1)..<bytes.count, using: &random)
        for (index, byte) in value.enumerated() where position + index < bytes.count { bytes[position + index] = byte }
        return .inferringOutcome("\(name) wild at \(position)", prefixed(bytes))
    }

    /// Returns requests with invalid lengths, unknown API keys or random bytes.
    private static func invalidFrames() -> [MalformedInput] {
        var random = SeededRandom(seed: seed)
        var corpus: [MalformedInput] = []
        for length in [-1, Int(Int32.min), Int(Int32.max), 200 << 20, -100] {
            corpus.append(MalformedInput(label: "length \(length)", bytes: prefixed([0, 3, 0, 9], length: length)))
        }
        corpus.append(MalformedInput(label: "length 0", bytes: prefixed([])))
        for count in 1..<10 {
            corpus.append(MalformedInput(label: "\(count) zeros", bytes: prefixed([UInt8](repeating: 0, count: count))))
        }
        for key: Int16 in [-1, 4, 5, 6, 7, 95, 200, 1000, .max, .min] {
            var writer = ByteWriter(capacity: 32)
            writer.writeInteger(key)
            writer.writeInteger(Int16(0))
            writer.writeInteger(Int64(0))
            corpus.append(MalformedInput(label: "api key \(key)", bytes: prefixed(writer.finishSlice().array)))
        }
        for size in [4, 16, 64, 256, 1024, 65_536] {
            for _ in 0..<10 {
                let noise = (0..<size).map { _ in UInt8.random(in: 0...255, using: &random) }
                corpus.append(.inferringOutcome("\(size) bytes of noise", prefixed(noise)))
                corpus.append(.inferringOutcome("\(size) bare bytes of noise", noise, halfCloses: true))
            }
        }
        for line in ["GET / HTTP/1.1\r\nHost: x\r\n\r\n", "\u{16}\u{3}\u{1}\u{2}\u{0}\u{1}\u{0}\u{1}", "SSH-2.0-x\r\n"]
        {
            corpus.append(MalformedInput(label: "another protocol", bytes: Array(line.utf8), halfCloses: true))
        }
        return corpus
    }
}
