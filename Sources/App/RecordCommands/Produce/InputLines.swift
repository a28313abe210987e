// Splits binary or text input into lines. Each line is a zero-copy slice of the block that was read.

import Basics
package import Bytes
import CommandKit
import Environment
package import Reactor

/// Standard input or a file.
package enum InputSource {
    case input
    case file(InputFile)

    /// Reads at least one byte, or returns 0 at end of input.
    func read(into memory: Memory, at offset: Int) throws -> Int {
        switch self {
        case .input: try StandardStream.input.read(into: memory, at: offset)
        case .file(let file): try file.read(into: memory, at: offset)
        }
    }
}

/// A binary or text input stream. In text mode, strips the byte order mark and converts UTF-16 to UTF-8. The caller
/// validates UTF-8 line by line, so the lines before an invalid one remain usable.
struct InputBytes {
    private let source: InputSource
    private let isText: Bool
    private var hasDetectedEncoding = false
    private var isAtEnd = false
    /// Set for UTF-16.
    private var decoder: TextDecoder?
    /// Converted text that has not been returned yet.
    private var converted: ArraySlice<UInt8> = []

    init(_ source: InputSource, isText: Bool) {
        self.source = source
        self.isText = isText
    }

    /// Reads at least one byte, or returns 0 at end of input.
    mutating func read(into memory: Memory, at offset: Int) throws -> Int {
        guard isText else { return try source.read(into: memory, at: offset) }
        if !hasDetectedEncoding { try detectEncoding() }
        while converted.isEmpty {
            guard !isAtEnd else { return 0 }
            guard decoder != nil else { return try source.read(into: memory, at: offset) }
            let chunk = try nextChunk()
            converted = try decoder?.decode(chunk, isLast: isAtEnd)[...] ?? []
        }
        let part = converted.prefix(memory.capacity - offset)
        memory.copy(ByteSlice(part), to: offset)
        converted = converted.dropFirst(part.count)
        return part.count
    }

    private mutating func nextChunk() throws -> [UInt8] {
        let memory = Memory(capacity: 64 << 10)
        let count = try source.read(into: memory, at: 0)
        isAtEnd = count == 0
        return ByteSlice(memory, offset: 0, count: count).array
    }

    /// Detects the encoding from the first four bytes.
    private mutating func detectEncoding() throws {
        hasDetectedEncoding = true
        var head: [UInt8] = []
        while head.count < 4, !isAtEnd { head += try nextChunk() }
        var decoder = TextDecoder()
        do throws(TextEncodingError) {
            let text = try decoder.decode(head, isLast: isAtEnd)
            if decoder.isUtf16 {
                self.decoder = decoder
                converted = text[...]
                return
            }
        } catch {
            guard case .notUtf8 = error.reason else { throw error }
        }
        converted = head.starts(with: [0xef, 0xbb, 0xbf]) ? head[3...] : head[...]
    }
}

/// Splits a stream into lines, block by block.
package struct LineBlocks {
    /// Small enough that a block's lines and records stay in the CPU cache, and that the allocator reuses their memory.
    static let blockSize = 128 << 10

    private let separator: UInt8
    private var bytes: InputBytes
    private var partialLine = ByteSlice.empty
    private var isAtEnd = false
    private var joiner: JsonLineJoiner?
    /// Whether the last line was unterminated, possibly because its writer was interrupted.
    private(set) var isLastLineUnterminated = false

    /// With `joinsJson`, a JSON object that spans several lines is returned as one line, followed by empty lines.
    package init(_ source: InputSource, isText: Bool = false, separator: UInt8 = 10, joinsJson: Bool = false) {
        bytes = InputBytes(source, isText: isText)
        self.separator = separator
        joiner = joinsJson && separator == 10 ? JsonLineJoiner() : nil
    }

    /// Returns the lines of the next block without their terminators, or nil at end of input. The final line may be
    /// unterminated.
    package mutating func next() throws -> [ByteSlice]? {
        while let lines = try nextBlock() {
            let complete = try joiner?.join(lines) ?? lines
            if !complete.isEmpty { return complete }
        }
        let rest = joiner?.finish() ?? []
        return rest.isEmpty ? nil : rest
    }

    private mutating func nextBlock() throws -> [ByteSlice]? {
        guard !isAtEnd else { return nil }
        var memory = Memory(capacity: max(LineBlocks.blockSize, partialLine.count * 2))
        memory.copy(partialLine, to: 0)
        var count = partialLine.count
        var searched = count
        while true {
            let added = try bytes.read(into: memory, at: count)
            count += added
            let block = ByteSlice(memory, offset: 0, count: count)
            if added == 0 {
                isAtEnd = true
                partialLine = .empty
                let (lines, used) = splitLines(block)
                isLastLineUnterminated = used < block.count
                return block.isEmpty ? nil : lines + (isLastLineUnterminated ? [block.dropFirst(used)] : [])
            }
            // Return complete lines immediately, since a terminal or pipe may not deliver more for a long time.
            guard block.firstIndex(of: separator, from: searched) != nil else {
                searched = count
                guard count <= InputRecordParser.maxSize else { throw Failure("the record is larger than 1 GiB") }
                if count == memory.capacity { memory = memory.doubled() }
                continue
            }
            let (lines, used) = splitLines(block)
            partialLine = block.dropFirst(used)
            return lines
        }
    }

    private func splitLines(_ block: ByteSlice) -> (lines: [ByteSlice], used: Int) {
        var lines: [ByteSlice] = []
        lines.reserveCapacity(block.count / 32)
        var start = 0
        while start < block.count, let end = block.firstIndex(of: separator, from: start) {
            lines.append(block[start..<end])
            start = end + 1
        }
        return (lines, start)
    }
}
