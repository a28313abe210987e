// The short forms of Fetch have the same bytes as the general messages, in every version.

import Basics
import Bytes
import Testing
import WireProtocol

private let topicId = Uuid(high: 3, low: 4)

/// A request of a follower for partition 7 of one topic, in which every field differs from its default.
private func request(_ version: Int16, _ change: (inout FetchRequest) -> Void = { _ in }) -> ByteSlice {
    var request = FetchRequest {
        ($0.clusterId, $0.replicaId, $0.replicaState.replicaId, $0.replicaState.replicaEpoch) = ("cluster", 2, 2, 77)
        ($0.maxWaitMs, $0.minBytes, $0.maxBytes, $0.isolationLevel, $0.sessionId, $0.sessionEpoch) = (500, 3, 9000, 1, 11, 12)
        let partition = FetchRequest.FetchPartition {
            ($0.partition, $0.currentLeaderEpoch, $0.fetchOffset, $0.lastFetchedEpoch) = (7, 5, 1 << 40, 4)
            ($0.logStartOffset, $0.partitionMaxBytes, $0.replicaDirectoryId, $0.highWatermark) = (20, 4000, topicId, 99)
        }
        $0.topics = [FetchRequest.FetchTopic { ($0.topic, $0.topicId, $0.partitions) = ("zürich", topicId, [partition]) }]
    }
    change(&request)
    return request.encoded(version: version)
}

/// Returns whether the short form takes the bytes. Then it must say what the general one says.
private func isReadAlike(_ bytes: ByteSlice, _ version: Int16) throws -> Bool {
    guard let short = SingleFetchRequest(ByteReader(bytes), version: version) else { return false }
    // The handler finds no topic with a name that is no text, and no broker reads the id of the cluster.
    guard let general = try? FetchRequest(decoding: bytes, version: version) else {
        do throws(DecodeError) { _ = try FetchRequest(decoding: bytes, version: version) } catch {
            #expect(error.reason == .invalidText)
        }
        return true
    }
    #expect(short.terms == FetchTerms(general, version: version))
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
    @Test(arguments: FetchRequest.versions) func `a request for one partition or none is read as the general one`(version: Int16)
        throws
    {
        #expect(try isReadAlike(request(version), version))
        #expect(try isReadAlike(request(version) { $0.topics = [] }, version))
        let plain = request(version) {
            ($0.clusterId, $0.replicaId, $0.replicaState) = (nil, -1, FetchRequest.ReplicaState())
            $0.topics[0].partitions = [FetchRequest.FetchPartition()]
        }
        #expect(try isReadAlike(plain, version))
    }

    @Test(arguments: FetchRequest.versions) func `every other form is left to the general request`(version: Int16) throws {
        var others: [(inout FetchRequest) -> Void] = [
            { $0.topics.append($0.topics[0]) }, { $0.topics[0].partitions = [] },
            { $0.topics[0].partitions.append($0.topics[0].partitions[0]) },
        ]
        if version >= 7 { others.append { $0.forgottenTopicsData = [FetchRequest.ForgottenTopic()] } }
        if version >= 11 { others.append { $0.rackId = "a" } }
        for (index, change) in others.enumerated() { #expect(try !isReadAlike(request(version, change), version), "form \(index)") }
        let bytes = request(version)
        for count in 0..<bytes.count { #expect(try !isReadAlike(bytes.prefix(count), version), "\(count) bytes") }
        for version in [3, FetchRequest.versions.upperBound + 1] { #expect(try !isReadAlike(bytes, version)) }
    }

    @Test(arguments: FetchRequest.versions) func `a request with any byte changed is read alike, or left`(version: Int16) throws {
        let whole = request(version).array
        for position in whole.indices {
            for value in [0, 1, 2, 3, 13, 0x7f, 0x80, 0xff] as [UInt8] {
                var bytes = whole
                bytes[position] = value
                _ = try isReadAlike(ByteSlice(bytes), version)
            }
        }
    }

    @Test(arguments: FetchResponse.versions) func `the response has the bytes of the general one`(version: Int16) {
        for (count, listsAborted) in [(0, false), (126, true), (127, false), (3_000_000, true)] {
            let region = count == 0 ? nil : FileRegion(source: NoFile(), position: 50, count: count)
            var short = SingleFetchResponse()
            (short.sessionId, short.topicName, short.topicId, short.partition) = (11, "zürich", topicId, 7)
            (short.highWatermark, short.lastStableOffset, short.logStartOffset) = (1 << 40, 900, 12)
            (short.listsAborted, short.records) = (listsAborted, region)
            let data = FetchResponse.PartitionData {
                ($0.partitionIndex, $0.highWatermark, $0.lastStableOffset, $0.logStartOffset) = (7, 1 << 40, 900, 12)
                $0.abortedTransactions = listsAborted ? [] : nil
                $0.records = region.map { .pieces([.file($0)]) } ?? .bytes(.empty)
            }
            let general = FetchResponse {
                $0.sessionId = 11
                $0.responses = [
                    FetchResponse.FetchableTopicResponse { ($0.topic, $0.topicId, $0.partitions) = ("zürich", topicId, [data]) }
                ]
            }
            var spare = Memory(capacity: 0)
            let frame = short.frame(version: version, correlationId: 5, spare: &spare)
            #expect(flattened(frame) == flattened(general.frame(version: version, correlationId: 5)))
        }
    }
}
