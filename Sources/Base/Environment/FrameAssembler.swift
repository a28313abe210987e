// Splits a byte stream into frames with a big-endian int32 length prefix.
//
//     +----------------+----------------------+----------------+-----
//     | length (4)     | length bytes         | length (4)     | ...
//     +----------------+----------------------+----------------+-----
//
// A frame received whole is delivered without copying. A partial frame moves to a dedicated buffer and the rest is
// received directly into it, so at most the first part is copied. After a large frame, the next is assumed to have the
// same size and gets a buffer in advance, which avoids even that copy. Reads into the buffer stop at the frame
// boundary, because the following frame would have to be moved.
//
// Above `trustedLength`, memory use follows the bytes received rather than the untrusted length prefix. The buffer
// grows in large steps because each step copies it, and untouched pages use no physical memory.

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
    private static let growthFactor = 16
    /// Frame sizes, including the prefix, that trigger buffer preallocation for the following frames.
    private static let expectedSizes = 64 << 10...trustedLength
    /// The size of such a block, unless one frame is larger.
    private static let expectedBytes = 256 << 10

    private let maxLength: Int
    private let buffers: BufferPool
    /// The size of the last complete frame, length field included.
    private var lastFrameBytes = 0
    /// The block of the incomplete frame, the position of the frame in it, and the number of its received bytes.
    private var partial: Memory?
    private var partialStart = 0
    private var partialBytes = 0
    /// The received bytes of an incomplete length field.
    private var lengthPrefix: [UInt8] = []
    /// The partial frame's size, including the prefix. Positive exactly when `partial` is set, and cheaper to test.
    private var frameBytes = 0

    /// The size of the incomplete frame without the length field; 0 if there is none, or if its length is not known
    /// yet.
    package var pendingFrameBytes: Int { partial == nil ? 0 : frameBytes - 4 }

    /// An assembler for frames of at most `maxLength` bytes.
    package init(maxLength: Int, buffers: BufferPool) {
        self.maxLength = maxLength
        self.buffers = buffers
    }

    /// The memory of the incomplete frame.
    package var bufferedBytes: Int { partial?.capacity ?? lengthPrefix.count }

    /// Where the connection should receive the next bytes: after those of the incomplete frame, or in a block for large
    /// frames; nil for any place.
    package func receiveTarget() -> ReceiveTarget? {
        if frameBytes > 0, let partial {
            let offset = partialStart + partialBytes
            let limit = Swift.min(partial.capacity, partialStart + frameBytes)
            return ReceiveTarget(partial, offset: offset, capacity: limit - offset)
        }
        guard lengthPrefix.isEmpty, FrameAssembler.expectedSizes.contains(lastFrameBytes) else { return nil }
        let count = Swift.max(1, FrameAssembler.expectedBytes / lastFrameBytes) * lastFrameBytes
        return ReceiveTarget(buffers.allocate(capacity: count), offset: 0, capacity: count)
    }

    /// Adds the next bytes of the stream, and calls `deliver` with each complete frame, without the length field.
    /// `isInTarget` says that the bytes are where the last `receiveTarget` said. After an error the assembler cannot be
    /// used any more.
    package mutating func receive(
        _ bytes: ByteSlice, isInTarget: Bool, deliver: (ByteSlice) -> Void
    ) throws(Failure) {
        let isOwnBlock = isInTarget && partial == nil
        var rest = bytes
        while !rest.isEmpty {
            if partial != nil {
                rest = try continuePartial(rest, deliver: deliver)
            } else if !lengthPrefix.isEmpty {
                rest = try continueLengthPrefix(rest, deliver: deliver)
            } else {
                rest = try readFrame(rest, isOwnBlock: isOwnBlock, deliver: deliver)
            }
        }
    }

    private mutating func readFrame(
        _ bytes: ByteSlice, isOwnBlock: Bool, deliver: (ByteSlice) -> Void
    ) throws(Failure) -> ByteSlice {
        guard bytes.count >= 4 else {
            lengthPrefix = bytes.array
            return .empty
        }
        let length = try check(bytes.load(Int32.self, at: 0))
        guard bytes.count >= 4 + length else {
            begin(length: length, with: bytes, isOwnBlock: isOwnBlock)
            return .empty
        }
        lastFrameBytes = 4 + length
        deliver(bytes[4..<lastFrameBytes])
        return bytes.dropFirst(4 + length)
    }

    private func check(_ length: Int32) throws(Failure) -> Int {
        guard length >= 0 else { throw .negativeLength(length) }
        guard Int(length) <= maxLength else { throw .tooLong(length) }
        return Int(length)
    }

    private mutating func continueLengthPrefix(
        _ bytes: ByteSlice, deliver: (ByteSlice) -> Void
    ) throws(Failure) -> ByteSlice {
        let missing = Swift.min(4 - lengthPrefix.count, bytes.count)
        lengthPrefix.append(contentsOf: bytes.prefix(missing).array)
        guard lengthPrefix.count == 4 else { return .empty }
        let whole = ByteSlice(lengthPrefix)
        let length = try check(whole.load(Int32.self, at: 0))
        lengthPrefix = []
        if length == 0 { deliver(.empty) } else { begin(length: length, with: whole, isOwnBlock: false) }
        return bytes.dropFirst(missing)
    }

    /// `isOwnBlock` says that nothing else is received into the block of `bytes`, so that the memory after them is
    /// free.
    private mutating func begin(length: Int, with bytes: ByteSlice, isOwnBlock: Bool) {
        frameBytes = 4 + length
        partialBytes = bytes.count
        if isOwnBlock, frameBytes <= bytes.memory.capacity - bytes.offset {
            partial = bytes.memory
            partialStart = bytes.offset
            return
        }
        let capacity = Swift.min(frameBytes, Swift.max(FrameAssembler.trustedLength, bytes.count * 2))
        let memory = buffers.allocate(capacity: Swift.max(capacity, 4))
        memory.copy(bytes, to: 0)
        partial = memory
        partialStart = 0
    }

    private mutating func continuePartial(
        _ bytes: ByteSlice, deliver: (ByteSlice) -> Void
    ) throws(Failure) -> ByteSlice {
        guard var memory = partial else { return bytes }
        let count = Swift.min(bytes.count, frameBytes - partialBytes)
        if partialStart + partialBytes + count > memory.capacity {
            memory = grow(memory, toHold: partialBytes + count)
        }
        let end = partialStart + partialBytes
        if bytes.memory !== memory || bytes.offset != end { memory.copy(bytes[0..<count], to: end) }
        partialBytes += count
        if partialBytes == frameBytes {
            partial = nil
            lastFrameBytes = partialBytes
            frameBytes = 0
            deliver(ByteSlice(memory, offset: partialStart + 4, count: lastFrameBytes - 4))
        } else if partialStart + partialBytes == memory.capacity {
            _ = grow(memory, toHold: partialBytes + 1)
        }
        return bytes.dropFirst(count)
    }

    private mutating func grow(_ memory: Memory, toHold count: Int) -> Memory {
        let larger = buffers.allocate(
            capacity: Swift.min(frameBytes, Swift.max(count, memory.capacity * FrameAssembler.growthFactor)))
        larger.copy(ByteSlice(memory, offset: partialStart, count: partialBytes), to: 0)
        partial = larger
        partialStart = 0
        return larger
    }
}
