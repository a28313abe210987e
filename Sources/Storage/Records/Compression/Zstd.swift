// The Zstandard codec (RFC 8878), using libzstd. Concatenated frames are read as one stream. The window size is limited
// to the library's default of 128 MiB, of which only the part in use consumes memory.

import Bytes
import CZstd

/// A zstd decompression stream.
@safe
final class Zstd: DecompressionStream {
    private static let idleDecompressors = CodecContextPool()
    private static let idleCompressors = CodecContextPool()
    private static let defaultLevel = 3
    /// Larger contexts are not pooled. Common compression levels need less than this, while the largest window needs
    /// 128 MiB.
    private static let maxPooledContextBytes = 3 << 20

    private let input: ByteSlice
    private var consumed = 0
    /// The library's hint for the next input size, which is 0 at the end of a frame.
    private var nextInputHint = 0
    // Safety: a context owned by this object from init to deinit.
    private let context: OpaquePointer

    init(_ bytes: ByteSlice) throws(CompressionError) {
        input = bytes
        let pooled = unsafe OpaquePointer(bitPattern: Zstd.idleDecompressors.acquire())
        guard let context = unsafe pooled ?? ZSTD_createDCtx() else {
            throw .failed(.zstd, "cannot allocate a decompression context")
        }
        unsafe self.context = context
    }

    deinit {
        // Safety: this is the only place where the context is pooled or freed.
        _ = unsafe ZSTD_DCtx_reset(context, ZSTD_reset_session_only)
        let isSmall = unsafe ZSTD_sizeof_DCtx(context) <= Zstd.maxPooledContextBytes
        if isSmall, Zstd.idleDecompressors.recycle(unsafe UInt(bitPattern: context)) { return }
        _ = unsafe ZSTD_freeDCtx(context)
    }

    /// Frees the pooled contexts that have been idle since the previous call.
    static func freeIdleContexts() {
        for address in idleDecompressors.evictIdle() { _ = unsafe ZSTD_freeDCtx(OpaquePointer(bitPattern: address)) }
        for address in idleCompressors.evictIdle() { _ = unsafe ZSTD_freeCCtx(OpaquePointer(bitPattern: address)) }
    }

    func read(into memory: Memory, at offset: Int) throws(CompressionError) -> Int {
        // Safety: both ranges stay valid during the call, and the library stays within them.
        try unsafe memory.withMutableBytes(in: offset..<memory.capacity) { target throws(CompressionError) in
            try unsafe input.withUnsafeBytes { source throws(CompressionError) in
                var output = unsafe ZSTD_outBuffer(dst: target.baseAddress, size: target.count, pos: 0)
                var rest = unsafe ZSTD_inBuffer(src: source.baseAddress, size: source.count, pos: consumed)
                while unsafe output.pos == 0 {
                    let before = consumed
                    if before == source.count, nextInputHint == 0 { return 0 }
                    let result = unsafe ZSTD_decompressStream(context, &output, &rest)
                    if ZSTD_isError(result) != 0 { throw .malformed(.zstd, Zstd.errorName(result)) }
                    nextInputHint = result
                    consumed = unsafe rest.pos
                    if unsafe output.pos == 0, consumed == before, nextInputHint != 0 { throw .truncated(.zstd) }
                }
                return unsafe output.pos
            }
        }
    }

    private static func errorName(_ code: Int) -> String { unsafe String(cString: ZSTD_getErrorName(code)) }

    static func compress(_ bytes: ByteSlice, level: Int?) throws(CompressionError) -> ByteSlice {
        let pooled = unsafe OpaquePointer(bitPattern: idleCompressors.acquire())
        guard let context = unsafe pooled ?? ZSTD_createCCtx() else {
            throw .failed(.zstd, "cannot allocate a compression context")
        }
        defer {
            // Safety: this function owns the context until it is pooled or freed here.
            let isPooled =
                unsafe ZSTD_sizeof_CCtx(context) <= maxPooledContextBytes
                && idleCompressors.recycle(UInt(bitPattern: context))
            if !isPooled { _ = unsafe ZSTD_freeCCtx(context) }
        }
        let memory = Memory(capacity: ZSTD_compressBound(bytes.count))
        // Safety: both ranges stay valid during the call.
        let result = unsafe memory.withMutableBytes(in: 0..<memory.capacity) { target in
            unsafe bytes.withUnsafeBytes { source in
                unsafe ZSTD_compressCCtx(
                    context, target.baseAddress, target.count, source.baseAddress, source.count,
                    Int32(truncatingIfNeeded: level ?? defaultLevel))
            }
        }
        if ZSTD_isError(result) != 0 { throw .failed(.zstd, errorName(result)) }
        return ByteSlice(memory, offset: 0, count: result)
    }
}
