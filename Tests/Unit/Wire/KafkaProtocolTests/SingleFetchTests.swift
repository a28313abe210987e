// Tests that the single-partition Fetch fast path matches the general codec in every version.

import Basics
import Bytes
import KafkaProtocol
import Testing

private let topicId = Uuid(high: 3, low: 4)

/// A request of a follower for partition 7 of one topic, in which every field differs from its default.
private func request(_ version: Int16, _ change: (inout FetchRequest) -> Void = { _ in }) -> ByteSlice {
    var request = FetchRequest {
        $0.clusterId = "cluster"
        $0.replicaId = 2
        $0.replicaState.replicaId = 2
        $0.replicaState.replicaEpoch = 77
        $0.maxWaitMs = 500
        $0.minBytes = 3
        $0.maxBytes = 9000
        $0.isolationLevel = 1
        $0.sessionId = 11
        $0.sessionEpoch = 12
        let partition = FetchRequest.FetchPartition {
            $0.partition = 7
            $0.currentLeaderEpoch = 5
            $0.fetchOffset = 1 << 40
            $0.lastFetchedEpoch = 4
            $0.logStartOffset = 20
            $0.partitionMaxBytes = 4000
            $0.replicaDirectoryId = topicId
            $0.highWatermark = 99
        }
        $0.topics = [
            FetchRequest.FetchTopic {
                $0.topic = "zürich"
                $0.topicId = topicId
                $0.partitions = [partition]
            }
        ]
    }
    change(&request)
    return request.encoded(version: version)
}

/// Returns whether the fast path accepts the bytes. If so, verifies that it agrees with the general decoder.
private func fastPathAccepts(_ bytes: ByteSlice, _ version: Int16) throws -> Bool {
    guard let short = SingleFetchRequest(ByteReader(bytes), version: version) else { return false }
    // Invalid UTF-8 is harmless here: such a name matches no topic, and no broker reads the cluster ID.
    guard let general = try? FetchRequest(decoding: bytes, version: version) else {
        do throws(DecodeError) { _ = try FetchRequest(decoding: bytes, version: version) } catch {
            #expect(error.reason == .invalidText)
        }
        return true
    }
    #expect(short.parameters == FetchRequestParameters(general, version: version))
    #expect(general.topics.flatMap(\.partitions).map(FetchPosition.init) == (short.position.map { [$0] } ?? []))
    #expect(short.topicName(in: ByteReader(bytes))?.string ?? "" == general.topics.first?.topic ?? "")
    #expect(short.topicId == general.topics.first?.topicId ?? .zero)
    #expect(general.forgottenTopicsData.isEmpty && general.rackId.isEmpty)
    return true
}

private final class NoFile: FileSource {}

/// The bytes, with each range of a file as its position and size.
func flattened(_ pieces: [Outgoing]) -> [Int] {
    pieces.flatMap { piece -> [Int] in
        switch piece {
        case .bytes(let slice): slice.array.map(Int.init)
        case .file(let region): [-1, region.position, region.count]
        }
    }
}

struct SingleFetchTests {
    @Test(arguments: FetchRequest.versions) func `the fast path decodes zero or one partition like the general decoder`(
        version: Int16
    )
        throws
    {
        #expect(try fastPathAccepts(request(version), version))
        #expect(try fastPathAccepts(request(version) { $0.topics = [] }, version))
        let plain = request(version) {
            $0.clusterId = nil
            $0.replicaId = -1
            $0.replicaState = FetchRequest.ReplicaState()
            $0.topics[0].partitions = [FetchRequest.FetchPartition()]
        }
        #expect(try fastPathAccepts(plain, version))
    }

    @Test(arguments: FetchRequest.versions) func `other requests fall back to the general decoder`(version: Int16)
        throws
    {
        var others: [(inout FetchRequest) -> Void] = [
            { $0.topics.append($0.topics[0]) }, { $0.topics[0].partitions = [] },
            { $0.topics[0].partitions.append($0.topics[0].partitions[0]) },
        ]
        if version >= 7 { others.append { $0.forgottenTopicsData = [FetchRequest.ForgottenTopic()] } }
        if version >= 11 { others.append { $0.rackId = "a" } }
        for (index, change) in others.enumerated() {
            #expect(try !fastPathAccepts(request(version, change), version), "form \(index)")
        }
        let bytes = request(version)
        for count in 0..<bytes.count { #expect(try !fastPathAccepts(bytes.prefix(count), version), "\(count) bytes") }
        for version in [3, FetchRequest.versions.upperBound + 1] { #expect(try !fastPathAccepts(bytes, version)) }
    }

    @Test(arguments: FetchRequest.versions) func `a request with any byte changed decodes identically or falls back`(
        version: Int16
    ) throws {
        let whole = request(version).array
        for position in whole.indices {
            for value in [0, 1, 2, 3, 13, 0x7f, 0x80, 0xff] as [UInt8] {
                var bytes = whole
                bytes[position] = value
                _ = try fastPathAccepts(ByteSlice(bytes), version)
            }
        }
    }

    @Test(arguments: FetchResponse.versions) func `the fast path response matches the general encoding`(version: Int16)
    {
        for (count, listsAborted) in [(0, false), (126, true), (127, false), (3_000_000, true)] {
            let region = count == 0 ? nil : FileRegion(source: NoFile(), position: 50, count: count)
            var short = SingleFetchResponse()
            short.sessionId = 11
            short.topicName = "zürich"
            short.topicId = topicId
            short.partition = 7
            short.highWatermark = 1 << 40
            short.lastStableOffset = 900
            short.logStartOffset = 12
            short.includesAbortedList = listsAborted
            short.records = region
            let data = FetchResponse.PartitionData {
                $0.partitionIndex = 7
                $0.highWatermark = 1 << 40
                $0.lastStableOffset = 900
                $0.logStartOffset = 12
                $0.abortedTransactions = listsAborted ? [] : nil
                $0.records = region.map { .chunks([.file($0)]) } ?? .bytes(.empty)
            }
            let general = FetchResponse {
                $0.sessionId = 11
                $0.responses = [
                    FetchResponse.FetchableTopicResponse {
                        $0.topic = "zürich"
                        $0.topicId = topicId
                        $0.partitions = [data]
                    }
                ]
            }
            var spare = Memory(capacity: 0)
            let frame = short.frame(version: version, correlationId: 5, spare: &spare)
            #expect(flattened(frame) == flattened(general.frame(version: version, correlationId: 5)))
        }
    }
}
