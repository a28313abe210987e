// The gzip codec (RFC 1952), using zlib. Concatenated members are read as one stream, as in Java.

package import Bytes
import CZlib

/// A gzip decompression stream.
@safe
final class Gzip: DecompressionStream {
    /// 15 selects the largest window (32 KiB), and adding 16 selects gzip framing.
    private static let windowBits: Int32 = 15 + 16
    private static let contextPool = CodecContextPool()

    private let input: ByteSlice
    private var consumed = 0
    private var isFinished = false
    // Safety: one initialised inflate stream at a fixed address, owned by this object from init to deinit.
    private let stream: UnsafeMutablePointer<z_stream>

    /// `isZlib` selects the framing of RFC 1950.
    init(_ bytes: ByteSlice, isZlib: Bool = false) throws(CompressionError) {
        input = bytes
        let windowBits = isZlib ? Gzip.windowBits - 16 : Gzip.windowBits
        if let pooled = unsafe UnsafeMutablePointer<z_stream>(bitPattern: Gzip.contextPool.acquire()) {
            unsafe stream = pooled
            if isZlib { unsafe inflateReset2(stream, windowBits) }
            return
        }
        let created = UnsafeMutablePointer<z_stream>.allocate(capacity: 1)
        unsafe created.initialize(to: z_stream())
        let result = unsafe inflateInit2_(
            created, windowBits, zlibVersion(), Int32(truncatingIfNeeded: MemoryLayout<z_stream>.size))
        guard result == Z_OK else {
            unsafe created.deallocate()
            throw .failed(.gzip, "inflateInit2 \(result)")
        }
        unsafe stream = created
    }

    deinit {
        // Safety: this is the only place where the stream is returned to the pool or freed.
        let isReset = unsafe inflateReset2(stream, Gzip.windowBits) == Z_OK
        if isReset, Gzip.contextPool.recycle(unsafe UInt(bitPattern: stream)) { return }
        unsafe Gzip.free(stream)
    }

    private static func free(_ stream: UnsafeMutablePointer<z_stream>) {
        unsafe inflateEnd(stream)
        unsafe stream.deallocate()
    }

    /// Frees the pooled streams that have been idle since the previous call.
    static func freeIdleContexts() {
        for address in contextPool.evictIdle() {
            if let stream = unsafe UnsafeMutablePointer<z_stream>(bitPattern: address) { unsafe free(stream) }
        }
    }

    func read(into memory: Memory, at offset: Int) throws(CompressionError) -> Int {
        let capacity = min(memory.capacity - offset, Int(Int32.max))
        // Safety: the input and output ranges stay valid during this call, and zlib stays within them.
        return try unsafe memory.withMutableBytes(in: offset..<offset + capacity) { target throws(CompressionError) in
            unsafe stream.pointee.next_out = unsafe target.baseAddress?.assumingMemoryBound(to: UInt8.self)
            unsafe stream.pointee.avail_out = UInt32(truncatingIfNeeded: capacity)
            while unsafe stream.pointee.avail_out == UInt32(truncatingIfNeeded: capacity), !isFinished { try step() }
            return capacity - Int(unsafe stream.pointee.avail_out)
        }
    }

    /// Calls inflate once with the remaining input.
    private func step() throws(CompressionError) {
        let rest = input.dropFirst(consumed).prefix(Int(Int32.max))
        // Safety: as in `read`; zlib does not write through `next_in`.
        let result = unsafe rest.withUnsafeBytes { source in
            let start = unsafe source.baseAddress?.assumingMemoryBound(to: UInt8.self)
            unsafe stream.pointee.next_in = UnsafeMutablePointer(mutating: start)
            unsafe stream.pointee.avail_in = UInt32(truncatingIfNeeded: source.count)
            return unsafe inflate(stream, Z_NO_FLUSH)
        }
        consumed += rest.count - Int(unsafe stream.pointee.avail_in)
        switch result {
        case Z_OK: return
        case Z_STREAM_END:
            if consumed == input.count { isFinished = true } else { unsafe inflateReset(stream) }
        case Z_BUF_ERROR: throw .truncated(.gzip)
        case Z_MEM_ERROR: throw .failed(.gzip, "inflate ran out of memory")
        default: throw .malformed(.gzip, "inflate \(result)")
        }
    }

    /// Compresses `bytes` as one gzip member. Level -1 and memory level 8 are zlib's defaults.
    static func compress(_ bytes: ByteSlice, level: Int?) throws(CompressionError) -> ByteSlice {
        var stream = unsafe z_stream()
        var result = unsafe deflateInit2_(
            &stream, Int32(truncatingIfNeeded: level ?? -1), Z_DEFLATED, windowBits, 8, Z_DEFAULT_STRATEGY,
            zlibVersion(), Int32(truncatingIfNeeded: MemoryLayout<z_stream>.size))
        guard result == Z_OK else { throw .failed(.gzip, "deflateInit2 \(result)") }
        defer { unsafe deflateEnd(&stream) }
        let memory = Memory(capacity: Int(unsafe deflateBound(&stream, UInt(bytes.count))))
        // Safety: the output has the size that `deflateBound` requires, and both ranges stay valid during the call.
        unsafe memory.withMutableBytes(in: 0..<memory.capacity) { target in
            unsafe bytes.withUnsafeBytes { source in
                let start = unsafe source.baseAddress?.assumingMemoryBound(to: UInt8.self)
                unsafe stream.next_in = UnsafeMutablePointer(mutating: start)
                unsafe stream.avail_in = UInt32(truncatingIfNeeded: source.count)
                unsafe stream.next_out = target.baseAddress?.assumingMemoryBound(to: UInt8.self)
                unsafe stream.avail_out = UInt32(truncatingIfNeeded: target.count)
                result = unsafe deflate(&stream, Z_FINISH)
            }
        }
        guard result == Z_STREAM_END else { throw .failed(.gzip, "deflate \(result)") }
        return ByteSlice(memory, offset: 0, count: memory.capacity - Int(unsafe stream.avail_out))
    }
}

extension ByteSlice {
    /// The CRC-32 of gzip and zlib, which differs from the CRC-32C of record batches.
    package var crc32: UInt32 {
        unsafe withUnsafeBytes { bytes in
            UInt32(truncatingIfNeeded: unsafe crc32_z(0, bytes.bindMemory(to: UInt8.self).baseAddress, bytes.count))
        }
    }
}
