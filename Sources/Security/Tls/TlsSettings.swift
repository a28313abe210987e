// What a listener or a client needs for TLS, as their configuration says it.

import Bytes
package import Environment

/// Certificates and keys, in memory.
package struct TlsStore: Hashable, Sendable {
    /// Where the content comes from, for messages: `ssl.keystore.location /etc/martlet/broker.p12`.
    package var source: String
    package var content: [UInt8]
    /// The private key, if it is not in `content`.
    package var key: [UInt8]?
    /// The password of a PKCS#12 file.
    package var password: String?
    /// The password of a private key in PEM.
    package var keyPassword: String?

    package init(source: String, content: [UInt8]) {
        self.source = source
        self.content = content
    }

    /// Reads the file at `path`, which `key` names.
    package init(key: String, path: String, _ files: any FileSystem) throws(SecurityError) {
        do throws(FileError) {
            let file = try files.open(path, .read)
            let size = try file.size()
            guard size <= TlsStore.sizeMax else { throw FileError(.other, "read", path: path) }
            self.init(source: "\(key) \(path)", content: try file.read(at: 0, count: size).array)
        } catch {
            throw SecurityError("\(key): \(error)")
        }
    }

    /// No file with certificates is larger.
    private static let sizeMax = 16 << 20
}

/// Returns PEM text with its usual lines. In a file of settings it often stands in one line.
package func pemLines(_ text: String) -> [UInt8] {
    var lines: [String] = []
    var rest = text.replacing("\\n", with: "\n")[...]
    while let begin = rest.firstRange(of: "-----BEGIN "), let label = rest[begin.upperBound...].firstRange(of: "-----"),
        let end = rest[label.upperBound...].firstRange(of: "-----END ")
    {
        let kind = rest[begin.upperBound..<label.lowerBound]
        let body = rest[label.upperBound..<end.lowerBound]
        // An encrypted key has a head with colons, whose lines must stay.
        let isPlain = !body.contains(":")
        let words = body.split(whereSeparator: \.isWhitespace).joined()
        lines.append("-----BEGIN \(kind)-----")
        lines += isPlain ? stride(from: 0, to: words.count, by: 64).map { String(words.dropFirst($0).prefix(64)) } : [String(body)]
        lines.append("-----END \(kind)-----")
        rest = rest[end.upperBound...].firstRange(of: "-----").map { rest[$0.upperBound...] } ?? ""
    }
    return Array((lines.joined(separator: "\n") + "\n").utf8)
}

package struct TlsSettings: Hashable, Sendable {
    /// Whether a server asks its clients for certificates.
    package enum ClientCertificate: String, Sendable {
        case none, requested, required
    }

    /// The own certificate with its key. A server needs one.
    package var identity: TlsStore?
    /// The certificates that are trusted. Nil for those of the system.
    package var trusted: TlsStore?
    package var clientCertificate = ClientCertificate.none
    /// Whether a client compares the server's certificate with the name that it has connected to.
    package var checksHostName = true
    /// Whether a client refuses a server whose certificate is not trusted.
    package var checksServer = true
    /// As in `ssl.enabled.protocols`.
    package var protocols = ["TLSv1.2", "TLSv1.3"]
    /// Names of IANA, as Java has them, or of OpenSSL. Empty for the usual ones.
    package var ciphers: [String] = []
    /// Curves and algorithms of signatures in OpenSSL's form; nil for the usual ones.
    package var curves: String?
    package var signatures: String?
    /// Lists of revoked certificates. With one, every authority must have a list.
    package var revoked: TlsStore?

    package init() {}
}

/// Why settings do not work, a login was refused, or an encrypted connection failed.
package struct SecurityError: Error, Hashable, Sendable, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }
}
