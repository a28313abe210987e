// Zstandard (RFC 8878) by libzstd. Several frames count as one stream. The window of a frame is at most the default of
// the library (128 MiB); only the used part takes memory.

import Bytes
import CZstd

/// A zstd decompression stream.
@safe
final class Zstd: DecompressionStream {
    private static let idleDecompressors = ContextStore()
    private static let idleCompressors = ContextStore()
    private static let defaultLevel = 3
    /// Larger contexts are not kept. Those for the windows of the usual levels are smaller, and the greatest window
    /// takes 128 MiB.
    private static let maxKeptBytes = 3 << 20

    private let input: ByteSlice
    private var consumed = 0
    /// The result of the last call: 0 at the end of a frame.
    private var wanted = 0
    // Safety: a context owned by this object from init to deinit.
    private let context: OpaquePointer

    init(_ bytes: ByteSlice) throws(CompressionError) {
        input = bytes
        let kept = unsafe OpaquePointer(bitPattern: Zstd.idleDecompressors.take())
        guard let context = unsafe kept ?? ZSTD_createDCtx() else { throw .failed(.zstd, "no memory for a context") }
        unsafe self.context = context
    }

    deinit {
        // Safety: the context is given away or freed here and nowhere else.
        _ = unsafe ZSTD_DCtx_reset(context, ZSTD_reset_session_only)
        let isSmall = unsafe ZSTD_sizeof_DCtx(context) <= Zstd.maxKeptBytes
        if isSmall, Zstd.idleDecompressors.keep(unsafe UInt(bitPattern: context)) { return }
        _ = unsafe ZSTD_freeDCtx(context)
    }

    /// Frees the contexts that nobody has needed since the last call.
    static func freeUnneeded() {
        for address in idleDecompressors.takeUnneeded() { _ = unsafe ZSTD_freeDCtx(OpaquePointer(bitPattern: address)) }
        for address in idleCompressors.takeUnneeded() { _ = unsafe ZSTD_freeCCtx(OpaquePointer(bitPattern: address)) }
    }

    func read(into memory: Memory, at offset: Int) throws(CompressionError) -> Int {
        // Safety: both buffers describe ranges that live during the call, and the library keeps to them.
        try unsafe memory.withMutableBytes(in: offset..<memory.capacity) { target throws(CompressionError) in
            try unsafe input.withUnsafeBytes { source throws(CompressionError) in
                var output = unsafe ZSTD_outBuffer(dst: target.baseAddress, size: target.count, pos: 0)
                var rest = unsafe ZSTD_inBuffer(src: source.baseAddress, size: source.count, pos: consumed)
                while unsafe output.pos == 0 {
                    let before = consumed
                    if before == source.count, wanted == 0 { return 0 }
                    let result = unsafe ZSTD_decompressStream(context, &output, &rest)
                    if ZSTD_isError(result) != 0 { throw .malformed(.zstd, Zstd.name(result)) }
                    wanted = result
                    consumed = unsafe rest.pos
                    if unsafe output.pos == 0, consumed == before, wanted != 0 { throw .truncated(.zstd) }
                }
                return unsafe output.pos
            }
        }
    }

    private static func name(_ code: Int) -> String { unsafe String(cString: ZSTD_getErrorName(code)) }

    static func compress(_ bytes: ByteSlice, level: Int?) throws(CompressionError) -> ByteSlice {
        let kept = unsafe OpaquePointer(bitPattern: idleCompressors.take())
        guard let context = unsafe kept ?? ZSTD_createCCtx() else { throw .failed(.zstd, "no memory for a context") }
        defer {
            // Safety: the context is ours; it is given away or freed here.
            let isKept =
                unsafe ZSTD_sizeof_CCtx(context) <= maxKeptBytes && idleCompressors.keep(UInt(bitPattern: context))
            if !isKept { _ = unsafe ZSTD_freeCCtx(context) }
        }
        let memory = Memory(capacity: ZSTD_compressBound(bytes.count))
        // Safety: both ranges live during the call.
        let result = unsafe memory.withMutableBytes(in: 0..<memory.capacity) { target in
            unsafe bytes.withUnsafeBytes { source in
                unsafe ZSTD_compressCCtx(
                    context, target.baseAddress, target.count, source.baseAddress, source.count,
                    Int32(truncatingIfNeeded: level ?? defaultLevel))
            }
        }
        if ZSTD_isError(result) != 0 { throw .failed(.zstd, name(result)) }
        return ByteSlice(memory, offset: 0, count: result)
    }
}
