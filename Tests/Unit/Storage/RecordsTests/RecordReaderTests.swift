import Basics
import Bytes
import Records
import Testing

private func batch(
    _ compression: CompressionType = .none, count: Int = 50, change: (inout RecordBatchBuilder) -> Void = { _ in }
) throws -> RecordBatch {
    var builder = RecordBatchBuilder(baseOffset: Offset(100))
    change(&builder)
    for number in 0..<count {
        builder.append(
            timestamp: Timestamp(milliseconds: 1_000_000 + Int64(number * 7 % 11)),
            key: number % 3 == 0 ? nil : text("key \(number)"), value: number % 5 == 0 ? nil : text("value \(number)"),
            headers: (0..<number % 4).map { RecordHeader(key: "é\($0)", value: $0 == 0 ? nil : text("h\($0)")) })
    }
    return try #require(RecordBatch(try builder.finish(compression)))
}

/// The batch with `value` at `position` and a recomputed CRC.
private func patched<Value: FixedWidthInteger & BitwiseCopyable>(
    _ batch: RecordBatch, _ value: Value, at position: Int
) throws -> RecordBatch {
    let copy = ByteSlice(batch.bytes.array)
    copy.patch(value, at: position)
    copy.patch(copy.dropFirst(21).crc32c(), at: 17)
    return try #require(RecordBatch(copy))
}

@Suite struct RecordReaderTests {
    @Test(arguments: ForeignBatch.all)
    func `reads third-party batches the same way as Kafka consumers`(foreign: ForeignBatch) throws {
        let batch = try #require(RecordBatch(decodeBase64(foreign.base64)))
        #expect(batch.hasValidChecksum)
        #expect(batch.header.compressionId == foreign.compression.rawValue)
        let records = try readAll(batch)
        #expect(records.count == foreign.recordCount)
        #expect(records.reduce(0) { $0 + $1.headers.count } == foreign.headerCount)
        #expect(records.last?.timestamp.milliseconds == foreign.lastTimestamp)
        let keys = records.flatMap { $0.key?.array ?? [] }
        let values = records.flatMap { $0.value?.array ?? [] }
        #expect(ByteSlice(keys + values).crc32c() == foreign.contentChecksum)
        let validated = try batch.validate(BatchRules())
        #expect(validated.maxTimestamp == batch.header.maxTimestamp)
    }

    @Test func `the validator and reader report the same error for every corrupt byte`() throws {
        let original = try batch(count: 9)
        var rejectedCount = 0
        for position in BatchHeader.size..<original.bytes.count {
            for value in [0, 1, 0x7f, 0x80, 0xff, original.bytes[position] ^ 2] as [UInt8] {
                let damaged = try patched(original, value, at: position)
                var expected: RecordError?
                do throws(RecordError) {
                    _ = try readAll(damaged)
                } catch {
                    expected = error
                }
                var actual: RecordError?
                do throws(BatchError) {
                    _ = try damaged.validate(BatchRules())
                } catch {
                    if case .unreadable(let error) = error { actual = error }
                }
                #expect(actual == expected, "value \(value) at \(position)")
                if actual != nil { rejectedCount += 1 }
            }
        }
        #expect(rejectedCount > 100)
    }

    /// Builds a batch of three records. Two are larger than the 64 KiB block size, so their fields span blocks.
    /// `change` can modify the bytes of the uncompressed batch.
    private func longRecords(_ compression: CompressionType, _ change: (inout [UInt8]) -> Void = { _ in }) throws
        -> RecordBatch
    {
        var builder = RecordBatchBuilder()
        for size in [70_000, 3, 80_000] {
            let bytes = ByteSlice([UInt8](repeating: 7, count: size))
            builder.append(
                timestamp: Timestamp(milliseconds: 5000 + Int64(size)), key: size == 3 ? nil : bytes, value: bytes,
                headers: [RecordHeader(key: "a", value: bytes), RecordHeader(key: "b", value: nil)])
        }
        var bytes = try builder.finish(.none).array
        change(&bytes)
        let changed = ByteSlice(bytes)
        changed.patch(changed.dropFirst(21).crc32c(), at: 17)
        let batch = try #require(RecordBatch(changed))
        return try #require(RecordBatch(try batch.recompressed(compression, level: nil, maxDecompressedBytes: .max)))
    }

    @Test(arguments: CompressionType.allCases)
    func `validates records larger than a block`(compression: CompressionType) throws {
        let original = try longRecords(compression)
        #expect(try readAll(original).count == 3)
        let actual = try original.validate(BatchRules())
        #expect(actual.maxTimestamp.milliseconds == 85_000 && actual.maxTimestampOffsetDelta == 2)
        var rules = BatchRules()
        rules.requiresKeys = true
        #expect(throws: BatchError.invalidRecords([InvalidRecord(batchIndex: 1, kind: .missingKey)], count: 1)) {
            try original.validate(rules)
        }
    }

    @Test func `the validator and reader agree on corruption in large records`() throws {
        // Corrupt the first record's length, attributes, timestamp delta, offset delta and key length, then its value
        // and header lengths.
        let key = BatchHeader.size + 9
        let value = key + 70_000
        for position in [Int](BatchHeader.size..<key) + [
            value, value + 1, value + 70_003, value + 70_004, value + 70_005,
        ] {
            for byte in [0, 0xff] as [UInt8] {
                let damaged = try longRecords(.lz4) { $0[position] = byte }
                let isReadable = (try? readAll(damaged)) != nil
                var isValid = true
                do throws(BatchError) {
                    _ = try damaged.validate(BatchRules())
                } catch {
                    if case .unreadable = error { isValid = false }
                }
                #expect(isValid == isReadable, "\(byte) at \(position)")
            }
        }
    }

    @Test(arguments: CompressionType.allCases)
    func `a built batch round-trips`(type: CompressionType) throws {
        let built = try batch(type) { builder in
            builder.producerId = 7
            builder.producerEpoch = 2
            builder.baseSequence = 40
            builder.isTransactional = true
            builder.leaderEpoch = LeaderEpoch(3)
        }
        #expect(built.hasValidChecksum && built.header.isPlausible)
        #expect(built.header.producerId == 7 && built.header.producerEpoch == 2 && built.header.lastSequence == 89)
        #expect(built.header.isTransactional && !built.header.isControl && built.header.lastOffset == Offset(149))
        #expect(built.header.maxTimestamp == Timestamp(milliseconds: 1_000_010))
        let records = try readAll(built)
        #expect(records.map(\.offset.rawValue) == Array(100..<150))
        for (number, record) in records.enumerated() {
            #expect(record.key?.string == (number % 3 == 0 ? nil : "key \(number)"))
            #expect(record.value?.string == (number % 5 == 0 ? nil : "value \(number)"))
            #expect(record.timestamp.milliseconds == 1_000_000 + Int64(number * 7 % 11))
            #expect(record.headers.map(\.key) == (0..<number % 4).map { "é\($0)" })
            #expect(record.headers.allSatisfy { $0.value == nil || $0.value?.string.first == "h" })
        }
    }

    @Test(arguments: CompressionType.allCases)
    func `reads records larger than a block, and earlier records stay valid`(type: CompressionType) throws {
        var builder = RecordBatchBuilder()
        let values = (0..<200).map { compressible($0 % 50 == 7 ? 200_000 : $0 * 13, seed: UInt64($0)) }
        for value in values { builder.append(timestamp: Timestamp(milliseconds: 5), key: nil, value: value) }
        let built = try #require(RecordBatch(try builder.finish(type)))
        let records = try readAll(built)
        #expect(records.count == 200)
        for (record, value) in zip(records, values) { #expect(record.value == value) }
        #expect(try built.validate(BatchRules()).decompressedBytes > 800_000)
    }

    @Test func `keeps gaps, the last offset and the delete horizon of a compacted batch`() throws {
        var builder = RecordBatchBuilder(baseOffset: Offset(10))
        for index in 0..<12 {
            builder.append(timestamp: Timestamp(milliseconds: 53 - Int64(index)), key: text("a"), value: nil)
        }
        let original = try #require(RecordBatch(try builder.finish(.zstd)))
        let selection = try original.select { offset, _, _ in [Offset(13), Offset(18)].contains(offset) }
        let compacted = try original.encoded(
            keeping: selection, deleteHorizon: Timestamp(milliseconds: 99), maxDecompressedBytes: 1 << 20)
        let built = try #require(RecordBatch(compacted))
        #expect(built.header.hasDeleteHorizon && built.header.baseTimestamp == Timestamp(milliseconds: 99))
        #expect(built.header.lastOffset == Offset(21) && built.header.maxTimestamp == Timestamp(milliseconds: 50))
        let records = try readAll(built)
        #expect(records.map(\.offset) == [Offset(13), Offset(18)])
        #expect(records.map(\.timestamp.milliseconds) == [50, 45])
    }

    @Test(arguments: CompressionType.allCases)
    func `rejects a record count that does not match the records`(type: CompressionType) throws {
        let built = try batch(type)
        #expect(throws: RecordError.tooMany(claimed: 49)) { try readAll(patched(built, Int32(49), at: 57)) }
        #expect(throws: RecordError.tooFew(claimed: 51, found: 50)) { try readAll(patched(built, Int32(51), at: 57)) }
        #expect(throws: RecordError.negativeCount(-1)) { try readAll(patched(built, Int32(-1), at: 57)) }
    }

    @Test func `rejects records whose fields do not match their declared length`() throws {
        var builder = RecordBatchBuilder()
        builder.append(
            timestamp: .none, key: text("k"), value: text("v"), headers: [RecordHeader(key: "h", value: nil)])
        let built = try #require(RecordBatch(try builder.finish()))
        // length, attributes, timestamp delta, offset delta, key length, k, value length, v, header count, 1, h, -1
        for (position, value) in [(0, 20), (0, 24), (0, 1), (4, 4), (4, 100), (6, 4), (8, 0), (8, 4), (8, 1), (9, 1)] {
            let changed = try patched(built, UInt8(value), at: 61 + position)
            let error = #expect(throws: RecordError.self) { try readAll(changed) }
            guard case .malformed(index: 0, _) = error else {
                Issue.record("\(String(describing: error)) for \(value) at \(position)")
                continue
            }
        }
        #expect(throws: RecordError.unknownCompression(6)) { try readAll(patched(built, Int16(6), at: 21)) }
    }

    @Test(arguments: CompressionType.allCases)
    func `corrupt batches are rejected and never crash the reader`(type: CompressionType) throws {
        let built = try batch(type)
        var random = SeededRandom(seed: 21)
        for _ in 0..<1000 {
            var bytes = built.bytes.array
            let bit = Int.random(in: 21 * 8..<bytes.count * 8, using: &random)
            bytes[bit / 8] ^= 1 << UInt8(bit % 8)
            let changed = try #require(RecordBatch(ByteSlice(bytes)))
            #expect(throws: BatchError.self) { try changed.validate(BatchRules()) }
            _ = try? readAll(changed)
            _ = try? patched(changed, changed.header.producerEpoch, at: 51).validate(BatchRules())
        }
    }
}

@Suite struct BatchValidatorTests {
    @Test func `rejects batch headers that are inconsistent or not allowed from producers`() throws {
        let built = try batch()
        #expect(throws: BatchError.wrongChecksum) {
            let copy = ByteSlice(built.bytes.array)
            copy.patch(copy[copy.count - 1] ^ 1, at: copy.count - 1)
            _ = try RecordBatch(copy)?.validate(BatchRules())
        }
        func rejectionReason(_ batch: RecordBatch) -> String? {
            do throws(BatchError) {
                _ = try batch.validate(BatchRules())
                return nil
            } catch {
                if case .invalidHeader(let text) = error { return text }
                return "\(error)"
            }
        }
        #expect(rejectionReason(built) == nil)
        #expect(rejectionReason(try patched(built, Int8(1), at: 16)) == "unsupportedMagic(1)")
        #expect(rejectionReason(try patched(built, Int32(-1), at: 23)) == "Batch has an invalid offset range")
        #expect(
            rejectionReason(try patched(built, Int32.max, at: 23))
                == "Inconsistent batch offset range and count of records")
        #expect(rejectionReason(try patched(built, Int32(0), at: 57)) == "Invalid reported count for record batch")
        #expect(
            rejectionReason(try patched(built, Int16(32), at: 21)) == "Clients are not allowed to write control records"
        )
        #expect(rejectionReason(try patched(built, Int64(5), at: 43)) == "Invalid sequence number -1 in record batch")
    }

    @Test(arguments: CompressionType.allCases)
    func `reports rejected records and finds the maximum timestamp`(type: CompressionType) throws {
        let built = try batch(type)
        let actual = try built.validate(BatchRules())
        #expect(actual.maxTimestamp == Timestamp(milliseconds: 1_000_010) && actual.maxTimestampOffsetDelta == 3)
        var rules = BatchRules()
        rules.requiresKeys = true
        rules.timestamps = 1_000_000...1_000_009
        do throws(BatchError) {
            _ = try built.validate(rules)
            Issue.record("nothing was refused")
        } catch {
            guard case .invalidRecords(let faults, let count) = error else {
                Issue.record("\(error)")
                return
            }
            #expect(count == faults.count)
            let keyless = faults.filter { $0.kind == .missingKey }.map(\.batchIndex)
            #expect(keyless == Array(stride(from: 0, through: 48, by: 3)))
            // Records 3 and 36 have an invalid timestamp and no key, but each record is reported only once.
            #expect(faults.filter { $0.kind != .missingKey }.map(\.batchIndex) == [14, 25, 47])
            #expect(
                faults[0].message(TopicPartition("t", 1))
                    == "Compacted topic cannot accept message without key in topic partition t-1")
        }
    }

    @Test func `rejects out-of-order offsets and accepts a record without a timestamp`() throws {
        var builder = RecordBatchBuilder()
        for _ in 0..<2 { builder.append(timestamp: .none, key: nil, value: nil) }
        // Each record has 7 bytes. The fourth is the offset delta, in zigzag form.
        let built = try patched(#require(RecordBatch(builder.finish())), UInt8(4), at: BatchHeader.size + 7 + 3)
        var rules = BatchRules()
        rules.timestamps = 5...9
        let fault = InvalidRecord(batchIndex: 1, kind: .offsetOutOfOrder(found: 2, expected: 1))
        #expect(throws: BatchError.invalidRecords([fault], count: 1)) { try built.validate(rules) }
    }

    @Test func `a batch that decompresses beyond the size limit is rejected`() throws {
        var builder = RecordBatchBuilder()
        builder.append(timestamp: .none, key: nil, value: ByteSlice([UInt8](repeating: 7, count: 5_000_000)))
        let bomb = try #require(RecordBatch(try builder.finish(.zstd)))
        var rules = BatchRules()
        rules.maxDecompressedBytes = 1_000_000
        #expect(throws: BatchError.unreadable(.compression(.tooLarge(limit: 1_000_000)))) { try bomb.validate(rules) }
    }
}
