// SHA-256, HMAC and MD5 for S3 requests, computed with OpenSSL.
//
// The `martlet_` functions are C wrappers that return 0 or null on failure. The argument 256 selects SHA-256.

import Basics
import Bytes
import COpenSsl
import Environment

enum Digest {
    private static let failure = BucketError(
        .localFailure, detail: "OpenSSL 3 is not installed or does not provide MD5 and SHA-256")

    static func hex(_ bytes: [UInt8]) -> String { bytes.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined() }

    static func sha256(_ bytes: ByteSlice) throws(BucketError) -> String {
        var digest = [UInt8](repeating: 0, count: 32)
        guard unsafe bytes.withUnsafeBytes({ unsafe martlet_digest(256, $0.baseAddress, $0.count, &digest) }) != 0
        else {
            throw failure
        }
        return hex(digest)
    }

    static func hmac(_ key: [UInt8], bytes: [UInt8]) throws(BucketError) -> [UInt8] {
        var digest = [UInt8](repeating: 0, count: 32)
        guard unsafe martlet_hmac(256, key, key.count, bytes, bytes.count, &digest) != 0 else { throw failure }
        return digest
    }

    /// Computes a Content-MD5 header value over the chunks that `next` returns. An empty chunk ends the input.
    static func md5(_ next: () throws(BucketError) -> ByteSlice) throws(BucketError) -> String {
        // Safety: the state is finalized exactly once on every exit path.
        guard let state = unsafe martlet_md5_begin() else { throw failure }
        var digest = [UInt8](repeating: 0, count: 16)
        do throws(BucketError) {
            while true {
                let chunk = try next()
                guard !chunk.isEmpty else { break }
                unsafe chunk.withUnsafeBytes { unsafe martlet_md5_add(state, $0.baseAddress, $0.count) }
            }
        } catch {
            unsafe martlet_md5_end(state, &digest)
            throw error
        }
        unsafe martlet_md5_end(state, &digest)
        return Base64.encode(digest)
    }
}
