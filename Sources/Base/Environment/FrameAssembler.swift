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

/// Reassembles frames from received bytes. Noncopyable, because an owning class would otherwise copy it on each call.
package struct FrameAssembler: ~Copyable {
    package enum Failure: Error, Equatable, Sendable, CustomStringConvertible {
        case negativeLength(Int32)
        case tooLong(Int32)

        package var description: String {
            switch self {
            case .negativeLength(let count), .tooLong(let count):
                "invalid frame length \(count); the peer may be using another protocol, such as HTTP or TLS"
            }
        }
    }

    package static let defaultTrustedLength = 1 << 20
    /// The maximum factor by which a buffer grows in one step.
    private static let growthFactor = 16
    /// The smallest frame, including the prefix, that triggers buffer preallocation for the following frames.
    private static let minPreallocationFrameBytes = 64 << 10
    /// The size of a preallocated buffer, unless a single frame is larger.
    private static let preallocationBytes = 256 << 10

    package var maxLength: Int
    /// Frames up to this length get a full-size buffer immediately.
    private let trustedLength: Int
    private let buffers: BufferPool
    /// The size of the last complete frame, length field included.
    private var lastFrameBytes = 0
    /// The buffer holding the partial frame, which starts at `partialStart` and has `partialBytes` received so far.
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

    package init(maxLength: Int, trustedLength: Int = FrameAssembler.defaultTrustedLength, buffers: BufferPool) {
        self.maxLength = maxLength
        self.trustedLength = trustedLength
        self.buffers = buffers
    }

    /// The memory held for the partial frame.
    package var bufferedBytes: Int { partial?.capacity ?? lengthPrefix.count }

    /// Returns the destination for the next read: the rest of the partial frame's buffer, or a preallocated buffer if
    /// large frames are expected. Nil means any buffer will do.
    package func receiveTarget() -> ReceiveTarget? {
        if frameBytes > 0, let partial {
            let offset = partialStart + partialBytes
            let limit = Swift.min(partial.capacity, partialStart + frameBytes)
            return ReceiveTarget(partial, offset: offset, capacity: limit - offset)
        }
        guard lastFrameBytes >= FrameAssembler.minPreallocationFrameBytes, lastFrameBytes <= trustedLength,
            lengthPrefix.isEmpty
        else { return nil }
        let count = Swift.max(1, FrameAssembler.preallocationBytes / lastFrameBytes) * lastFrameBytes
        return ReceiveTarget(buffers.allocate(capacity: count), offset: 0, capacity: count)
    }

    /// Consumes received bytes and calls `deliver` with each complete frame, excluding its length prefix. `isInTarget`
    /// means the bytes were read into the last `receiveTarget`. The assembler is unusable after an error.
    package mutating func receive(
        _ bytes: ByteSlice, isInTarget: Bool, deliver: (ByteSlice) -> Void
    ) throws(Failure) {
        let ownsBuffer = isInTarget && partial == nil
        var rest = bytes
        while !rest.isEmpty {
            if partial != nil {
                rest = try continuePartial(rest, deliver: deliver)
            } else if !lengthPrefix.isEmpty {
                rest = try continueLengthPrefix(rest, deliver: deliver)
            } else {
                rest = try readFrame(rest, ownsBuffer: ownsBuffer, deliver: deliver)
            }
        }
    }

    private mutating func readFrame(
        _ bytes: ByteSlice, ownsBuffer: Bool, deliver: (ByteSlice) -> Void
    ) throws(Failure) -> ByteSlice {
        guard bytes.count >= 4 else {
            lengthPrefix = bytes.array
            return .empty
        }
        let length = try validateLength(bytes.load(Int32.self, at: 0))
        guard bytes.count >= 4 + length else {
            beginPartial(length: length, with: bytes, ownsBuffer: ownsBuffer)
            return .empty
        }
        lastFrameBytes = 4 + length
        deliver(bytes[4..<lastFrameBytes])
        return bytes.dropFirst(4 + length)
    }

    private func validateLength(_ length: Int32) throws(Failure) -> Int {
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
        let prefixBytes = ByteSlice(lengthPrefix)
        let length = try validateLength(prefixBytes.load(Int32.self, at: 0))
        lengthPrefix = []
        if length == 0 { deliver(.empty) } else { beginPartial(length: length, with: prefixBytes, ownsBuffer: false) }
        return bytes.dropFirst(missing)
    }

    /// Starts a partial frame. `ownsBuffer` means nothing else reads into the buffer of `bytes`, so the frame can be
    /// completed in place.
    private mutating func beginPartial(length: Int, with bytes: ByteSlice, ownsBuffer: Bool) {
        frameBytes = 4 + length
        partialBytes = bytes.count
        if ownsBuffer, frameBytes <= bytes.memory.capacity - bytes.offset {
            partial = bytes.memory
            partialStart = bytes.offset
            return
        }
        let capacity = Swift.min(frameBytes, Swift.max(trustedLength, bytes.count * 2))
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
