// The LZ4 frame codec, using liblz4. It decompresses any frame, and writes only the form that Kafka's Java reader
// accepts: independent 64 KiB blocks, no content size, and no checksum other than the header's.

import Bytes
import CLZ4

/// An lz4 decompression stream.
@safe
final class Lz4: DecompressionStream {
    private static let contextPool = CodecContextPool()

    private let input: ByteSlice
    private var consumed = 0
    /// The library's hint for the next input size, which is 0 at the end of a frame.
    private var nextInputHint = 1
    /// Whether a frame may have blocks larger than 64 KiB. A context retains memory for the largest block size it has
    /// seen, so it is not pooled in that case. Clients use 64 KiB blocks, but LZ4 allows 4 MiB.
    private var hasLargeBlocks: Bool
    // Safety: a context owned by this object from init to deinit.
    private let context: OpaquePointer

    init(_ bytes: ByteSlice) throws(CompressionError) {
        input = bytes
        hasLargeBlocks = !Lz4.hasSmallBlocks(bytes)
        var created = unsafe OpaquePointer(bitPattern: Lz4.contextPool.acquire())
        if unsafe created == nil {
            _ = unsafe LZ4F_createDecompressionContext(&created, UInt32(truncatingIfNeeded: LZ4F_VERSION))
        }
        guard let context = unsafe created else { throw .failed(.lz4, "cannot allocate a decompression context") }
        unsafe self.context = context
    }

    deinit {
        // Safety: this is the only place where the context is pooled or freed. A context that stopped in the middle of
        // a frame is not reused, because a reset keeps that frame's content size.
        let isAtEnd = consumed == input.count && nextInputHint == 0
        if isAtEnd, !hasLargeBlocks, Lz4.contextPool.recycle(unsafe UInt(bitPattern: context)) { return }
        _ = unsafe LZ4F_freeDecompressionContext(context)
    }

    /// Frees the pooled contexts that have been idle since the previous call.
    static func freeIdleContexts() {
        for address in contextPool.evictIdle() {
            _ = unsafe LZ4F_freeDecompressionContext(OpaquePointer(bitPattern: address))
        }
    }

    /// Whether `frame` starts with the LZ4 magic number and declares the minimum block size, 64 KiB (the value 4 in
    /// bits 4 to 6 of byte 5).
    private static func hasSmallBlocks(_ frame: ByteSlice) -> Bool {
        frame.count > 5 && frame.load(UInt32.self, at: 0) == 0x0422_4d18 && frame[5] >> 4 & 7 == 4
    }

    func read(into memory: Memory, at offset: Int) throws(CompressionError) -> Int {
        // Safety: both ranges stay valid during the call, and the library stays within the given sizes.
        try unsafe memory.withMutableBytes(in: offset..<memory.capacity) { target throws(CompressionError) in
            try unsafe input.withUnsafeBytes { source throws(CompressionError) in
                while true {
                    if consumed == source.count, nextInputHint == 0 { return 0 }
                    var written = target.count
                    var taken = source.count - consumed
                    let result = unsafe LZ4F_decompress(
                        context, target.baseAddress, &written, source.baseAddress?.advanced(by: consumed), &taken, nil)
                    if LZ4F_isError(result) != 0 { throw .malformed(.lz4, Lz4.errorName(result)) }
                    consumed += taken
                    nextInputHint = result
                    if nextInputHint == 0, consumed < source.count {
                        hasLargeBlocks = hasLargeBlocks || !Lz4.hasSmallBlocks(input.dropFirst(consumed))
                    }
                    if written > 0 { return written }
                    if taken == 0, nextInputHint != 0 { throw .truncated(.lz4) }
                }
            }
        }
    }

    private static func errorName(_ code: Int) -> String { unsafe String(cString: LZ4F_getErrorName(code)) }

    static func compress(_ bytes: ByteSlice, level: Int?) throws(CompressionError) -> ByteSlice {
        var preferences = LZ4F_preferences_t()
        preferences.frameInfo.blockSizeID = LZ4F_max64KB
        preferences.frameInfo.blockMode = LZ4F_blockIndependent
        // In Kafka, the default level of 9 selects the fast compressor.
        preferences.compressionLevel = Int32(truncatingIfNeeded: level == 9 ? 0 : level ?? 0)
        let memory = Memory(capacity: unsafe LZ4F_compressFrameBound(bytes.count, &preferences))
        // Safety: both ranges stay valid during the call, and the output has the size that the library requires.
        let result = unsafe memory.withMutableBytes(in: 0..<memory.capacity) { target in
            unsafe bytes.withUnsafeBytes { source in
                unsafe LZ4F_compressFrame(
                    target.baseAddress, target.count, source.baseAddress, source.count, &preferences)
            }
        }
        if LZ4F_isError(result) != 0 { throw .failed(.lz4, errorName(result)) }
        return ByteSlice(memory, offset: 0, count: result)
    }
}
