// The signature algorithm of RocketMQ's requests.

package import Bytes
import COpenSsl

package func hmacSha1(of bytes: ByteSlice, key: [UInt8]) throws(SecurityError) -> [UInt8] {
    var digest = [UInt8](repeating: 0, count: 20)
    let status = unsafe bytes.withUnsafeBytes {
        unsafe martlet_hmac(160, key, key.count, $0.baseAddress, $0.count, &digest)
    }
    guard status != 0 else { throw SecurityError(TlsContext.lastError()) }
    return digest
}
