// The TLS configuration of a listener or client.

import Bytes
package import Environment

/// The contents of a keystore, truststore or CRL file.
package struct TlsStore: Hashable, Sendable {
    /// The origin shown in error messages, such as `ssl.keystore.location /etc/martlet/broker.p12`.
    package var source: String
    package var content: [UInt8]
    /// The private key, if it is not in `content`.
    package var key: [UInt8]?
    /// The password of a PKCS#12 file.
    package var password: String?
    /// The password of an encrypted PEM private key.
    package var keyPassword: String?

    package init(source: String, content: [UInt8]) {
        self.source = source
        self.content = content
    }

    /// Reads the file at `path`. `key` is the setting's name, for error messages.
    package init(key: String, path: String, files: any FileSystem) throws(SecurityError) {
        do throws(FileError) {
            let file = try files.open(path, mode: .read)
            let size = try file.size()
            guard size <= TlsStore.maxSize else { throw FileError(.other, operation: "read", path: path) }
            self.init(source: "\(key) \(path)", content: try file.read(at: 0, count: size).array)
        } catch {
            throw SecurityError("\(key): \(error)")
        }
    }

    /// The size limit for a certificate file.
    private static let maxSize = 16 << 20
}

/// Restores standard line breaks in PEM text, which configuration files often put on one line.
package func normalizedPem(_ text: String) -> [UInt8] {
    var lines: [String] = []
    var rest = text.replacing("\\n", with: "\n")[...]
    while let begin = rest.firstRange(of: "-----BEGIN "), let label = rest[begin.upperBound...].firstRange(of: "-----"),
        let end = rest[label.upperBound...].firstRange(of: "-----END ")
    {
        let kind = rest[begin.upperBound..<label.lowerBound]
        let body = rest[label.upperBound..<end.lowerBound]
        // An encrypted key has header lines with colons, whose line breaks must be preserved.
        let isPlain = !body.contains(":")
        let base64 = body.split(whereSeparator: \.isWhitespace).joined()
        lines.append("-----BEGIN \(kind)-----")
        lines +=
            isPlain
            ? stride(from: 0, to: base64.count, by: 64).map { String(base64.dropFirst($0).prefix(64)) } : [String(body)]
        lines.append("-----END \(kind)-----")
        rest = rest[end.upperBound...].firstRange(of: "-----").map { rest[$0.upperBound...] } ?? ""
    }
    return Array((lines.joined(separator: "\n") + "\n").utf8)
}

package struct TlsSettings: Hashable, Sendable {
    /// Whether a server requests or requires client certificates (`ssl.client.auth`).
    package enum ClientCertificate: String, Sendable {
        case none, requested, required
    }

    /// This endpoint's certificate and private key. Required for a server.
    package var identity: TlsStore?
    /// The trusted CA certificates. Nil uses the system truststore.
    package var truststore: TlsStore?
    package var clientCertificate = ClientCertificate.none
    /// Whether a client verifies that the server's certificate matches the host name.
    package var verifiesHostName = true
    /// Whether a client rejects untrusted server certificates.
    package var verifiesServer = true
    /// As in `ssl.enabled.protocols`.
    package var protocols = ["TLSv1.2", "TLSv1.3"]
    /// Cipher suites by IANA (Java) or OpenSSL name. Empty for the defaults.
    package var ciphers: [String] = []
    /// Curves and signature algorithms in OpenSSL syntax. Nil for the defaults.
    package var curves: String?
    package var signatureAlgorithms: String?
    /// Certificate revocation lists. If set, every CA must have one.
    package var revocationLists: TlsStore?

    package init() {}
}

/// An invalid security setting, an authentication failure or a TLS failure.
package struct SecurityError: Error, Hashable, Sendable, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }
}
