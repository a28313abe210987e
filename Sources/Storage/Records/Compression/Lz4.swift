// The lz4 frame format by liblz4. Compressed frames have the form that Java's reader accepts: independent blocks of 64
// KiB, no content size, and only the checksum of the header. Any frame can be decompressed.

import Bytes
import CLZ4

/// An lz4 decompression stream.
@safe
final class Lz4: DecompressionStream {
    private static let idle = ContextStore()

    private let input: ByteSlice
    private var consumed = 0
    /// The result of the last call: 0 at the end of a frame.
    private var wanted = 1
    /// A context keeps memory for the largest block that its frames could have. Those of clients have 64 KiB, and lz4
    /// allows 4 MiB.
    private var hasLargeBlocks: Bool
    // Safety: a context owned by this object from init to deinit.
    private let context: OpaquePointer

    init(_ bytes: ByteSlice) throws(CompressionError) {
        input = bytes
        hasLargeBlocks = !Lz4.hasSmallBlocks(bytes)
        var created = unsafe OpaquePointer(bitPattern: Lz4.idle.take())
        if unsafe created == nil {
            _ = unsafe LZ4F_createDecompressionContext(&created, UInt32(truncatingIfNeeded: LZ4F_VERSION))
        }
        guard let context = unsafe created else { throw .failed(.lz4, "no memory for a context") }
        unsafe self.context = context
    }

    deinit {
        // Safety: the context is given away or freed here and nowhere else. One that stopped inside a frame is not used
        // again: a reset keeps the content size from the header of that frame.
        let isAtEnd = consumed == input.count && wanted == 0
        if isAtEnd, !hasLargeBlocks, Lz4.idle.keep(unsafe UInt(bitPattern: context)) { return }
        _ = unsafe LZ4F_freeDecompressionContext(context)
    }

    /// Frees the contexts that nobody has needed since the last call.
    static func freeUnneeded() {
        for address in idle.takeUnneeded() {
            _ = unsafe LZ4F_freeDecompressionContext(OpaquePointer(bitPattern: address))
        }
    }

    /// Whether a frame begins here whose blocks have 64 KiB, the lowest size.
    private static func hasSmallBlocks(_ frame: ByteSlice) -> Bool {
        frame.count > 5 && frame.load(UInt32.self, at: 0) == 0x0422_4d18 && frame[5] >> 4 & 7 == 4
    }

    func read(into memory: Memory, at offset: Int) throws(CompressionError) -> Int {
        // Safety: both sizes are those of ranges that live during the call, and the library keeps to them.
        try unsafe memory.withMutableBytes(in: offset..<memory.capacity) { target throws(CompressionError) in
            try unsafe input.withUnsafeBytes { source throws(CompressionError) in
                while true {
                    if consumed == source.count, wanted == 0 { return 0 }
                    var written = target.count
                    var taken = source.count - consumed
                    let result = unsafe LZ4F_decompress(
                        context, target.baseAddress, &written, source.baseAddress?.advanced(by: consumed), &taken, nil)
                    if LZ4F_isError(result) != 0 { throw .malformed(.lz4, Lz4.name(result)) }
                    consumed += taken
                    wanted = result
                    if wanted == 0, consumed < source.count {
                        hasLargeBlocks = hasLargeBlocks || !Lz4.hasSmallBlocks(input.dropFirst(consumed))
                    }
                    if written > 0 { return written }
                    if taken == 0, wanted != 0 { throw .truncated(.lz4) }
                }
            }
        }
    }

    private static func name(_ code: Int) -> String { unsafe String(cString: LZ4F_getErrorName(code)) }

    static func compress(_ bytes: ByteSlice, level: Int?) throws(CompressionError) -> ByteSlice {
        var preferences = LZ4F_preferences_t()
        preferences.frameInfo.blockSizeID = LZ4F_max64KB
        preferences.frameInfo.blockMode = LZ4F_blockIndependent
        // Kafka's default level, 9, means the fast compressor there.
        preferences.compressionLevel = Int32(truncatingIfNeeded: level == 9 ? 0 : level ?? 0)
        let memory = Memory(capacity: unsafe LZ4F_compressFrameBound(bytes.count, &preferences))
        // Safety: both ranges live during the call; the output has the room that the library asked for.
        let result = unsafe memory.withMutableBytes(in: 0..<memory.capacity) { target in
            unsafe bytes.withUnsafeBytes { source in
                unsafe LZ4F_compressFrame(
                    target.baseAddress, target.count, source.baseAddress, source.count, &preferences)
            }
        }
        if LZ4F_isError(result) != 0 { throw .failed(.lz4, name(result)) }
        return ByteSlice(memory, offset: 0, count: result)
    }
}
