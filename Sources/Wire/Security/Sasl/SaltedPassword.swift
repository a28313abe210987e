// RabbitMQ's password hash format: four bytes of salt, then the digest of the salt and password.

import Basics
import COpenSsl

package struct SaltedPassword: Sendable {
    /// The raw value is the digest size in bits. MD5 supports users created before RabbitMQ 3.6.
    package enum Algorithm: Int32, Sendable, CaseIterable {
        case md5 = 128
        case sha256 = 256
        case sha512 = 512
    }

    private static let saltSize = 4

    package let algorithm: Algorithm
    package let bytes: [UInt8]

    /// Returns nil if `bytes` has the wrong length for `algorithm`.
    package init?(_ algorithm: Algorithm, bytes: [UInt8]) {
        guard bytes.count == SaltedPassword.saltSize + Int(algorithm.rawValue) / 8 else { return nil }
        self.algorithm = algorithm
        self.bytes = bytes
    }

    /// Hashes `password`. Returns nil if OpenSSL is unavailable.
    package init?(_ algorithm: Algorithm, password: [UInt8], salt: [UInt8]? = nil) {
        let salt = salt ?? secureRandomBytes(SaltedPassword.saltSize)
        var digest = [UInt8](repeating: 0, count: Int(algorithm.rawValue) / 8)
        guard unsafe martlet_digest(algorithm.rawValue, salt + password, salt.count + password.count, &digest) != 0
        else {
            return nil
        }
        self.init(algorithm, bytes: salt + digest)
    }

    package func matches(_ password: [UInt8]) -> Bool {
        SaltedPassword(algorithm, password: password, salt: Array(bytes.prefix(SaltedPassword.saltSize)))
            .map { constantTimeEquals($0.bytes, bytes) } ?? false
    }
}
