import Basics
import Bytes
import Records
import Testing

@Suite struct RecordDelayTests {
    private static let now: Int64 = 1_800_000_000_000

    private func batch(_ headers: [(String, String)], value: ByteSlice? = nil, _ codec: CompressionType = .none) throws
        -> RecordBatch
    {
        var builder = RecordBatchBuilder()
        builder.append(
            timestamp: .none, key: nil, value: value,
            headers: headers.map { RecordHeader(key: $0, value: ByteSlice($1.utf8)) })
        let bytes = try builder.finish(codec)
        return try #require(RecordBatch(bytes))
    }

    /// Returns the due time of a record with these headers, in milliseconds from now.
    private func due(_ headers: [(String, String)], sentAgo: Int64 = 0) throws -> Int64? {
        var reader = try RecordReader(try batch(headers), maxDecompressedBytes: .max)
        let record = try reader.next()
        let now = RecordDelayTests.now
        let due = try RecordDelay.dueTime(
            of: try #require(record), sent: Timestamp(milliseconds: now - sentAgo), now: Timestamp(milliseconds: now))
        return due.map { $0.milliseconds - now }
    }

    @Test(
        arguments: [
            ("30s", 30_000), ("250", 250), ("level3", 10_000), ("level99", 7_200_000), ("level0", nil), ("0", nil),
        ]
            as [(String, Int64?)])
    func `a delay can be a duration with a unit, plain milliseconds or a delay level`(text: String, delay: Int64?)
        throws
    {
        #expect(try due([("martlet-delay", text)]) == delay)
    }

    @Test func `a delay is relative to the timestamp unless that is far from the clock`() throws {
        #expect(try due([("martlet-delay", "30s")], sentAgo: 10_000) == 20_000)
        #expect(try due([("martlet-delay", "30s")], sentAgo: 400_000) == 30_000)
        #expect(try due([("martlet-delay", "\(Int64.max)")]) == .max - RecordDelayTests.now)
    }

    @Test(arguments: [
        "1800000001000", "2027-01-15T08:00:01Z", "2027-01-15t09:00:01+01:00", "2027-01-15T08:00:00.9991Z",
    ])
    func `an absolute time overrides a delay and is never rounded down`(text: String) throws {
        #expect(try due([("martlet-deliver-at", text), ("martlet-delay", "1h")]) == 1000)
    }

    @Test(arguments: [
        ("martlet-delay", "soon"), ("martlet-delay", "-5"), ("martlet-delay", ""), ("martlet-deliver-at", "1800000001"),
    ])
    func `an invalid time is an error`(header: String, text: String) {
        #expect(throws: RecordDelay.InvalidDelayHeader.self) { try due([(header, text)]) }
    }

    @Test(arguments: [10, 20_000, 3_000_000], [CompressionType.none, .zstd])
    func `validation finds headers after a value of any size`(size: Int, codec: CompressionType) throws {
        for (header, isDelay) in [
            ("martlet-delay", true), ("martlet-deliver-at", true), ("martlet-delays", false), ("martlet-delax", false),
        ] {
            let built = try batch(
                [("other", "1"), (header, "1")], value: ByteSlice([UInt8](repeating: 1, count: size)), codec)
            #expect(try built.validate(BatchRules()).hasDelay == isDelay)
        }
    }
}
