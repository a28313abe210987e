// Suggests fixes for connection errors. The suggestion depends on the client properties, which the error does not
// carry.

import Basics
package import Environment
package import KafkaConnection
import KafkaProtocol

package struct ConnectionAdvice: Sendable {
    private let isEncrypted: Bool
    private let usesSasl: Bool
    private let bootstrap: [SocketAddress]

    package init(_ properties: [String: String], bootstrap: [SocketAddress]) {
        let protocolName = properties["security.protocol"]?.uppercased() ?? "PLAINTEXT"
        isEncrypted = protocolName.hasSuffix("SSL")
        usesSasl = protocolName.hasPrefix("SASL")
        self.bootstrap = bootstrap
    }

    /// Returns the error message, followed by a suggested fix if one is known.
    func text(of error: ChannelError) -> String { "\(error)" + (remedy(for: error).map { "; \($0)" } ?? "") }

    package func remedy(for error: ChannelError) -> String? {
        switch error {
        case .unreachable(let address, let reason): remedy(address, reason: reason)
        case .closed(let address, .failed(let reason)) where error.isTlsFailure:
            tlsRemedy(address, reason: reason.operation)
        case .closed where error.isAuthenticationFailure: nil
        case .unanswered(_, .apiVersions):
            isEncrypted
                ? "the listener may have no TLS (-X security.protocol=\(Self.protocolName(false, usesSasl: usesSasl)))"
                : "the listener may want TLS (-X security.protocol="
                    + (usesSasl ? "SASL_SSL)" : "SSL, or SASL_SSL with a login)")
        case .unanswered where !usesSasl:
            "the listener may want a login (-X security.protocol=\(Self.protocolName(isEncrypted, usesSasl: true)), and sasl.mechanism, sasl.username "
                + "and sasl.password)"
        case .timedOut(_, .apiVersions), .malformed:
            "-b needs the port of a listener, such as 9092; this one may speak another protocol, such as HTTP"
        default: nil
        }
    }

    private static func protocolName(_ isEncrypted: Bool, usesSasl: Bool) -> String {
        switch (isEncrypted, usesSasl) {
        case (false, false): "PLAINTEXT"
        case (true, false): "SSL"
        case (false, true): "SASL_PLAINTEXT"
        case (true, true): "SASL_SSL"
        }
    }

    private func remedy(_ address: SocketAddress, reason: NetworkError) -> String? {
        guard bootstrap.contains(address) else {
            return advertisedListenersHint("an address that this machine reaches")
        }
        return reason.kind == .refused ? "`martlet broker` starts one, and -b HOST:PORT names another" : nil
    }

    /// The hint for an address that came from cluster metadata rather than from the bootstrap list.
    private func advertisedListenersHint(_ expected: String) -> String {
        "the brokers announce this address; their advertised.listeners needs \(expected)"
    }

    /// `reason` is an OpenSSL error message.
    private func tlsRemedy(_ address: SocketAddress, reason: String) -> String? {
        func mentions(_ phrases: String...) -> Bool { phrases.contains(where: reason.contains) }
        if mentions("mismatch") {
            return bootstrap.contains(address)
                ? "-b needs one of these names" : advertisedListenersHint("one of these names")
        }
        if mentions("issuer certificate", "self-signed", "self signed", "verify the first certificate") {
            return "-X ssl.truststore.location=FILE names the certificate of the authority that the broker's is from"
        }
        if mentions("certificate required", "handshake failure", "bad certificate", "unknown ca") {
            return "the listener may want a certificate (-X ssl.keystore.location=FILE)"
        }
        if mentions("wrong version", "packet length") {
            return "the listener may have no TLS (-X security.protocol=\(Self.protocolName(false, usesSasl: usesSasl)))"
        }
        return nil
    }
}
