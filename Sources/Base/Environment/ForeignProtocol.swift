// Detects HTTP, TLS and PROXY protocol clients that connect to a plaintext Kafka port. Their first four bytes are an
// invalid Kafka request length and identify the protocol.

package import Bytes

/// A non-Kafka protocol detected on a Kafka listener.
package enum ForeignProtocol: CaseIterable {
    case tls
    case http
    case proxy

    /// `length` is the first four bytes received, interpreted as a request length.
    package init?(length: Int32) {
        let first = (0..<4).map { UInt8(truncatingIfNeeded: length >> (24 - 8 * $0)) }
        // A TLS handshake record of any version.
        if first[0] == 0x16, first[1] == 3, first[2] <= 4 {
            self = .tls
        } else if ForeignProtocol.methods.contains(first) {
            self = .http
        } else if first == Array("PROX".utf8) || first == [0x0d, 0x0a, 0x0d, 0x0a] {
            self = .proxy
        } else {
            return nil
        }
    }

    /// The first bytes of HTTP requests.
    private static let methods = ["GET ", "HEAD", "POST", "PUT ", "DELE", "OPTI", "PATC", "CONN", "TRAC", "PRI "].map {
        Array($0.utf8)
    }

    /// The message to log.
    package var explanation: String {
        switch self {
        case .tls:
            "closed a connection that began with TLS: this listener has no encryption, so clients need"
                + " security.protocol=PLAINTEXT or SASL_PLAINTEXT"
        case .http:
            """
            closed a connection that began with HTTP: this port speaks the Kafka protocol, so check the URL or \
            the health check
            """
        case .proxy:
            """
            closed a connection that began with the PROXY protocol: disable it on the load balancer in front of \
            this node
            """
        }
    }

    /// The response to send before closing, or nil if the client could not interpret one.
    package var response: [Outgoing]? {
        guard self == .http else { return nil }
        let text = "This port speaks the Kafka protocol, not HTTP. Use a Kafka client, such as: martlet topic list\n"
        let head =
            """
            HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Length: \
            \(text.utf8.count)\r\nConnection: close\r\n\r\n
            """
        return [.bytes(ByteSlice(Array((head + text).utf8)))]
    }
}
