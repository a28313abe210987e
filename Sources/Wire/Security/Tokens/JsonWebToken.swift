// Parses JSON Web Tokens (RFC 7519) in compact serialization: header, claims and signature in unpadded base64url,
// separated by dots. Parsing checks only the structure; `TokenValidator` verifies the signature and claims.

import Basics
import Bytes
import COpenSsl

/// The supported JWS signature algorithms (RFC 7518), all asymmetric. `bits` is the digest size.
package enum SignatureAlgorithm: Hashable, Sendable {
    case rsa(bits: Int32)
    /// RSASSA-PSS.
    case pss(bits: Int32)
    case curve(bits: Int32)

    package static let names = ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512"]

    init?(_ name: String) {
        guard SignatureAlgorithm.names.contains(name), let bits = Int32(name.dropFirst(2)) else { return nil }
        switch name.prefix(2) {
        case "RS": self = .rsa(bits: bits)
        case "PS": self = .pss(bits: bits)
        default: self = .curve(bits: bits)
        }
    }

    var bits: Int32 {
        switch self {
        case .rsa(let bits), .pss(let bits), .curve(let bits): bits
        }
    }
}

package struct JsonWebToken {
    /// A size limit above that of any real token.
    private static let maxLength = 64 << 10

    /// Nil for an unsigned token.
    let algorithm: SignatureAlgorithm?
    /// The signing key's ID (`kid`).
    let keyId: String?
    let claims: Json
    let signedBytes: [UInt8]
    let signature: [UInt8]

    package init(_ text: String) throws(SecurityError) {
        let parts = text.utf8.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
        guard text.utf8.count <= JsonWebToken.maxLength, parts.count == 3,
            let headerBytes = Base64.decodeUnpadded(Array(parts[0])),
            let body = Base64.decodeUnpadded(Array(parts[1])), let signature = Base64.decodeUnpadded(Array(parts[2]))
        else { throw SecurityError("the token is not a valid JSON Web Token") }
        let header: Json
        do throws(JsonError) {
            header = try JsonReader.read(ByteSlice(headerBytes))
            claims = try JsonReader.read(ByteSlice(body))
        } catch {
            throw SecurityError("the token is not a valid JSON Web Token: \(error)")
        }
        try JsonWebToken.requireDistinctNames(header)
        try JsonWebToken.requireDistinctNames(claims)
        // Critical extensions must be understood, and none are supported (RFC 7515, 4.1.11).
        guard header["crit"] == nil else { throw SecurityError("the token requires unsupported extensions (crit)") }
        guard case .string(let name) = header["alg"] else {
            throw SecurityError("the token has no signature algorithm (alg)")
        }
        algorithm = SignatureAlgorithm(name)
        if algorithm == nil, name != "none" {
            throw SecurityError(
                "the token uses the unsupported signature algorithm \(String(decoding: name.utf8.prefix(20), as: UTF8.self)); expected one of "
                    + SignatureAlgorithm.names.joined(separator: ", "))
        }
        guard (algorithm == nil) == signature.isEmpty else {
            throw SecurityError("the token's signature is malformed")
        }
        keyId = header["kid"]?.text
        signedBytes = Array(text.utf8.prefix(parts[0].count + 1 + parts[1].count))
        self.signature = signature
    }

    /// Rejects duplicate field names, which different parsers may resolve differently (RFC 7515, 4 and RFC 7519, 4).
    private static func requireDistinctNames(_ value: Json) throws(SecurityError) {
        guard case .members(let fields) = value else { throw SecurityError("the token is not a valid JSON Web Token") }
        var names: Set<String> = []
        for field in fields where !names.insert(field.name).inserted {
            throw SecurityError("the token has a duplicate '\(field.name.prefix(100))' field")
        }
    }

    /// Parses a time claim, given in possibly fractional seconds. Returns nil if the claim is absent.
    func time(_ claim: String) throws(SecurityError) -> Timestamp? {
        guard let value = claims[claim] else { return nil }
        guard case .number(let text) = value, let seconds = Double(text), seconds >= 0, seconds < 1e12 else {
            throw SecurityError("the token's \(claim) claim is not a valid timestamp")
        }
        return Timestamp(milliseconds: Int64(seconds * 1000))
    }

    /// The values of a claim that is a string or an array of strings. Empty if the claim is absent.
    func strings(_ claim: String) throws(SecurityError) -> [String] {
        guard let value = claims[claim] else { return [] }
        let items = if case .array(let items) = value { items } else { [value] }
        var strings: [String] = []
        for item in items {
            guard case .string(let text) = item else {
                throw SecurityError("the token's \(claim) claim is not a string or an array of strings")
            }
            strings.append(text)
        }
        return strings
    }
}

extension Base64 {
    /// Decodes unpadded base64url (RFC 4648, 5).
    static func decodeUnpadded(_ text: [UInt8]) -> [UInt8]? {
        var standard: [UInt8] = []
        for byte in text {
            switch byte {
            case UInt8(ascii: "-"): standard.append(UInt8(ascii: "+"))
            case UInt8(ascii: "_"): standard.append(UInt8(ascii: "/"))
            case UInt8(ascii: "+"), UInt8(ascii: "/"), UInt8(ascii: "="): return nil
            default: standard.append(byte)
            }
        }
        guard standard.count % 4 != 1 else { return nil }
        return decode(standard + Array(repeating: UInt8(ascii: "="), count: (4 - standard.count % 4) % 4))
    }
}
