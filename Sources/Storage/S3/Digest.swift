// The digests that S3 asks for, by OpenSSL.

import Basics
import Bytes
import COpenSsl
import Environment

enum Digest {
    private static let failure = BucketError(
        .localFailure, detail: "OpenSSL 3 is not installed, or has no MD5 and SHA-256")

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

    /// The value of Content-MD5 for the parts that `next` returns, until it returns an empty one.
    static func md5(_ next: () throws(BucketError) -> ByteSlice) throws(BucketError) -> String {
        // Safety: the state is ended once, on each way out.
        guard let state = unsafe martlet_md5_begin() else { throw failure }
        var digest = [UInt8](repeating: 0, count: 16)
        do throws(BucketError) {
            while true {
                let part = try next()
                guard !part.isEmpty else { break }
                unsafe part.withUnsafeBytes { unsafe martlet_md5_add(state, $0.baseAddress, $0.count) }
            }
        } catch {
            unsafe martlet_md5_end(state, &digest)
            throw error
        }
        unsafe martlet_md5_end(state, &digest)
        return Base64.encode(digest)
    }
}
