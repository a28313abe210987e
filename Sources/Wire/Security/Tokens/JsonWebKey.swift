// JSON Web Keys (RFC 7517): the public keys used to verify token signatures.

import Basics
package import Bytes
import COpenSsl

package struct JsonWebKey: Hashable, Sendable {
    private enum Kind: Hashable {
        case rsa
        /// `size` is the coordinate size in bytes.
        case curve(size: Int)
    }

    /// The minimum modulus size: 2048 bits. Shorter RSA keys are insecure.
    private static let minRsaBytes = 256
    private static let maxRsaBytes = 2048

    let id: String?
    private let kind: Kind
    /// The algorithm that the key is restricted to, or nil if unspecified.
    private let algorithm: SignatureAlgorithm?
    /// The DER-encoded SubjectPublicKeyInfo passed to OpenSSL.
    private let encoded: [UInt8]

    /// Parses a JWK Set, skipping unsupported keys and keys not meant for signatures.
    package static func parseKeySet(_ text: ByteSlice) throws(SecurityError) -> [JsonWebKey] {
        do throws(JsonError) {
            guard case .array(let keys) = try JsonReader.read(text)["keys"] else {
                throw JsonError(position: 0, reason: "the 'keys' array is missing")
            }
            return keys.compactMap(JsonWebKey.init)
        } catch {
            throw SecurityError("expected a JSON Web Key Set (JWKS): \(error)")
        }
    }

    /// Returns nil for a key that is unsupported or not meant for signatures.
    private init?(_ value: Json) {
        func number(_ name: String) -> [UInt8]? {
            guard case .string(let text) = value[name], text.utf8.count <= 2 * JsonWebKey.maxRsaBytes else {
                return nil
            }
            return Base64.decodeUnpadded(Array(text.utf8))
        }
        if let use = value["use"]?.text, use != "sig" { return nil }
        id = value["kid"]?.text
        algorithm = value["alg"]?.text.flatMap { SignatureAlgorithm($0) }
        // Skip keys for unsupported algorithms, such as encryption keys.
        if value["alg"] != nil, algorithm == nil { return nil }
        switch value["kty"]?.text {
        case "RSA":
            guard let modulus = number("n"), let exponent = number("e"), exponent.count <= 8,
                (JsonWebKey.minRsaBytes...JsonWebKey.maxRsaBytes).contains(modulus.drop { $0 == 0 }.count)
            else { return nil }
            kind = .rsa
            encoded = Der.publicKey(
                [Der.rsa, Der.value(.null, content: [])],
                key: Der.sequence([Der.integer(modulus), Der.integer(exponent)]))
        case "EC":
            guard let curve = Der.curves[value["crv"]?.text ?? ""], let x = number("x"), let y = number("y"),
                x.count == curve.size, y.count == curve.size
            else { return nil }
            kind = .curve(size: curve.size)
            encoded = Der.publicKey([Der.curve, curve.name], key: [4] + x + y)
        default: return nil
        }
    }

    /// Whether this key can verify signatures made with `algorithm`.
    private func supports(_ algorithm: SignatureAlgorithm) -> Bool {
        guard self.algorithm == nil || self.algorithm == algorithm else { return false }
        return switch (kind, algorithm) {
        case (.rsa, .rsa), (.rsa, .pss): true
        case (.curve(let size), .curve(let bits)): size == [256: 32, 384: 48, 512: 66][bits]
        default: false
        }
    }

    /// Verifies the token's signature with this key. An ECDSA signature is first converted from the concatenated R and
    /// S of JWS to the DER form that OpenSSL expects.
    func verifiesSignature(_ token: JsonWebToken) -> Bool {
        guard let algorithm = token.algorithm, supports(algorithm) else { return false }
        var signature = token.signature
        if case .curve(let size) = kind {
            guard signature.count == 2 * size else { return false }
            signature = Der.sequence([Der.integer(Array(signature[..<size])), Der.integer(Array(signature[size...]))])
        }
        let isPss = if case .pss = algorithm { true } else { false }
        let isValid = unsafe martlet_verify(
            algorithm.bits, isPss ? 1 : 0, encoded, encoded.count, token.signedBytes, token.signedBytes.count,
            signature, signature.count)
        return isValid != 0
    }
}

/// A minimal DER (X.690) encoder for public keys and signatures.
private enum Der {
    enum Tag: UInt8 {
        case integer = 0x02
        case bits = 0x03
        case null = 0x05
        case name = 0x06
        case sequence = 0x30
    }

    /// The object identifier rsaEncryption.
    static let rsa = value(.name, content: [0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01, 0x01])
    /// The object identifier id-ecPublicKey.
    static let curve = value(.name, content: [0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01])
    /// Each supported curve's coordinate size in bytes and object identifier.
    static let curves: [String: (size: Int, name: [UInt8])] = [
        "P-256": (32, value(.name, content: [0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07])),
        "P-384": (48, value(.name, content: [0x2b, 0x81, 0x04, 0x00, 0x22])),
        "P-521": (66, value(.name, content: [0x2b, 0x81, 0x04, 0x00, 0x23])),
    ]

    static func value(_ tag: Tag, content: [UInt8]) -> [UInt8] {
        let count = content.count
        precondition(count < 1 << 16, "DER content must be shorter than 64 KiB")
        let low = UInt8(truncatingIfNeeded: count)
        let length =
            count < 128 ? [low] : count < 256 ? [0x81, low] : [0x82, UInt8(truncatingIfNeeded: count >> 8), low]
        return [tag.rawValue] + length + content
    }

    static func sequence(_ parts: [[UInt8]]) -> [UInt8] { value(.sequence, content: parts.flatMap(\.self)) }

    /// Encodes a non-negative big-endian integer.
    static func integer(_ bytes: [UInt8]) -> [UInt8] {
        let digits = bytes.drop { $0 == 0 }
        return value(.integer, content: (digits.first ?? 0x80) >= 0x80 ? [0] + digits : Array(digits))
    }

    static func publicKey(_ algorithm: [[UInt8]], key: [UInt8]) -> [UInt8] {
        sequence([sequence(algorithm), value(.bits, content: [0] + key)])
    }
}
