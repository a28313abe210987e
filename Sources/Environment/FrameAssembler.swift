// Splits a byte stream into frames of `length (int32, big-endian), bytes`.
//
//     +----------------+----------------------+----------------+-----
//     | length (4)     | length bytes         | length (4)     | ...
//     +----------------+----------------------+----------------+-----
//
// A frame that is received completely in one block is a view of it. An incomplete frame moves to a block of its own, into which the
// connection receives the rest. So at most the first part of a large frame is copied. After a large frame the next one is expected
// to have the same size: it gets a block before it begins, and is not copied. The connection receives into this block only up to
// the end of the frame, since the next one would have to move.
// The memory depends on the received bytes, not on the length field: above `trustedLength` the block grows as it is filled. It
// grows by large steps, since each one copies the content, and the system assigns a page only when something is written to it.

package import Bytes

/// Turns received bytes into frames. Not copyable, since a class that owns one would copy it for each call.
package struct FrameAssembler: ~Copyable {
    package enum Failure: Error, Equatable, Sendable, CustomStringConvertible {
        case negativeLength(Int32)
        case tooLong(Int32)

        package var description: String {
            switch self {
            case .negativeLength(let count), .tooLong(let count):
                "a frame cannot have \(count) bytes; the peer may use another protocol, such as HTTP or TLS"
            }
        }
    }

    /// A frame up to this length gets a block for all its bytes at once.
    package static let trustedLength = 1 << 20
    /// The greatest factor by which a block grows in one step.
    private static let growth = 16
    /// After a frame of such a size, length field included, the next ones get a block before they begin.
    private static let expectedSizes = 64 << 10...trustedLength
    /// The size of such a block, unless one frame is larger.
    private static let expectedBytes = 256 << 10

    private let lengthMax: Int
    private let buffers: BufferPool
    /// The size of the last complete frame, length field included.
    private var lastCount = 0
    /// The block of the incomplete frame, the position of the frame in it, and the number of its received bytes.
    private var partial: Memory?
    private var partialStart = 0
    private var partialCount = 0
    /// The received bytes of an incomplete length field.
    private var head: [UInt8] = []
    /// The size of the incomplete frame, length field included. Above 0 exactly if `partial` is set, and cheaper to ask.
    private var frameCount = 0

    /// The size of the incomplete frame without the length field; 0 if there is none, or if its length is not known yet.
    package var awaitedCount: Int { partial == nil ? 0 : frameCount - 4 }

    /// An assembler for frames of at most `lengthMax` bytes.
    package init(lengthMax: Int, buffers: BufferPool) {
        self.lengthMax = lengthMax
        self.buffers = buffers
    }

    /// The memory of the incomplete frame.
    package var heldCount: Int { partial?.capacity ?? head.count }

    /// Where the connection should receive the next bytes: after those of the incomplete frame, or in a block for large frames; nil
    /// for any place.
    package func receiveTarget() -> ReceiveTarget? {
        if frameCount > 0, let partial {
            let offset = partialStart + partialCount
            let limit = Swift.min(partial.capacity, partialStart + frameCount)
            return ReceiveTarget(partial, offset: offset, capacity: limit - offset)
        }
        guard head.isEmpty, FrameAssembler.expectedSizes.contains(lastCount) else { return nil }
        let count = Swift.max(1, FrameAssembler.expectedBytes / lastCount) * lastCount
        return ReceiveTarget(buffers.allocate(capacity: count), offset: 0, capacity: count)
    }

    /// Adds the next bytes of the stream, and calls `deliver` with each complete frame, without the length field. `isInTarget` says
    /// that the bytes are where the last `receiveTarget` said. After an error the assembler cannot be used any more.
    package mutating func receive(
        _ bytes: ByteSlice, isInTarget: Bool, deliver: (ByteSlice) -> Void
    ) throws(Failure) {
        let isOwnBlock = isInTarget && partial == nil
        var rest = bytes
        while !rest.isEmpty {
            if partial != nil {
                rest = try continuePartial(rest, deliver)
            } else if !head.isEmpty {
                rest = try continueHead(rest, deliver)
            } else {
                rest = try takeWhole(rest, isOwnBlock, deliver)
            }
        }
    }

    private mutating func takeWhole(
        _ bytes: ByteSlice, _ isOwnBlock: Bool, _ deliver: (ByteSlice) -> Void
    ) throws(Failure) -> ByteSlice {
        guard bytes.count >= 4 else {
            head = bytes.array
            return .empty
        }
        let length = try check(bytes.load(Int32.self, at: 0))
        guard bytes.count >= 4 + length else {
            begin(length: length, with: bytes, isOwnBlock)
            return .empty
        }
        lastCount = 4 + length
        deliver(bytes[4..<lastCount])
        return bytes.dropFirst(4 + length)
    }

    private func check(_ length: Int32) throws(Failure) -> Int {
        guard length >= 0 else { throw .negativeLength(length) }
        guard Int(length) <= lengthMax else { throw .tooLong(length) }
        return Int(length)
    }

    private mutating func continueHead(
        _ bytes: ByteSlice, _ deliver: (ByteSlice) -> Void
    ) throws(Failure) -> ByteSlice {
        let missing = Swift.min(4 - head.count, bytes.count)
        head.append(contentsOf: bytes.prefix(missing).array)
        guard head.count == 4 else { return .empty }
        let whole = ByteSlice(head)
        let length = try check(whole.load(Int32.self, at: 0))
        head = []
        if length == 0 { deliver(.empty) } else { begin(length: length, with: whole, false) }
        return bytes.dropFirst(missing)
    }

    /// `isOwnBlock` says that nothing else is received into the block of `bytes`, so that the memory after them is free.
    private mutating func begin(length: Int, with bytes: ByteSlice, _ isOwnBlock: Bool) {
        frameCount = 4 + length
        partialCount = bytes.count
        if isOwnBlock, frameCount <= bytes.memory.capacity - bytes.offset {
            (partial, partialStart) = (bytes.memory, bytes.offset)
            return
        }
        let capacity = Swift.min(frameCount, Swift.max(FrameAssembler.trustedLength, bytes.count * 2))
        let memory = buffers.allocate(capacity: Swift.max(capacity, 4))
        memory.copy(bytes, to: 0)
        (partial, partialStart) = (memory, 0)
    }

    private mutating func continuePartial(
        _ bytes: ByteSlice, _ deliver: (ByteSlice) -> Void
    ) throws(Failure) -> ByteSlice {
        guard var memory = partial else { return bytes }
        let count = Swift.min(bytes.count, frameCount - partialCount)
        if partialStart + partialCount + count > memory.capacity {
            memory = grow(memory, toHold: partialCount + count)
        }
        let end = partialStart + partialCount
        if bytes.memory !== memory || bytes.offset != end { memory.copy(bytes[0..<count], to: end) }
        partialCount += count
        if partialCount == frameCount {
            (partial, lastCount, frameCount) = (nil, partialCount, 0)
            deliver(ByteSlice(memory, offset: partialStart + 4, count: lastCount - 4))
        } else if partialStart + partialCount == memory.capacity {
            _ = grow(memory, toHold: partialCount + 1)
        }
        return bytes.dropFirst(count)
    }

    private mutating func grow(_ memory: Memory, toHold count: Int) -> Memory {
        let larger = buffers.allocate(capacity: Swift.min(frameCount, Swift.max(count, memory.capacity * FrameAssembler.growth)))
        larger.copy(ByteSlice(memory, offset: partialStart, count: partialCount), to: 0)
        (partial, partialStart) = (larger, 0)
        return larger
    }
}
