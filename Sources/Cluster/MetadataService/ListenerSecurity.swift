// The interface to the TLS and SASL state of a node's listeners.

package import Basics
package import Environment

/// Thread-safe.
package protocol ListenerSecurity: AnyObject, Sendable {
    /// The networks of the listeners with TLS or logins, by name. Connections to the same listener of other nodes use
    /// them, too.
    var networks: [String: any Network] { get }
    /// The listeners with TLS, sorted by name.
    var encrypted: [EncryptedListener] { get }

    /// Returns why the node cannot use certificates as `settings` say, or nil. The keys are those of
    /// `ListenerKey.isStore`. Blocks.
    func rejection(of settings: [String: String]) -> String?
    /// Reads all files with certificates again, for new connections. Blocks.
    func reloadCertificates()
}

package struct EncryptedListener: Hashable, Sendable {
    package var name: String
    /// When its certificate expires.
    package var expiresAt: Timestamp
    /// Connections whose handshake failed, or whose peer was rejected during it.
    package var failureCount: Int

    package init(name: String, expiresAt: Timestamp, failureCount: Int) {
        self.name = name
        self.expiresAt = expiresAt
        self.failureCount = failureCount
    }

    /// Whole days until the certificate expires; below zero if it has expired.
    package func remainingDays(at now: Timestamp) -> Int {
        let day = 86_400_000.0
        return Int((Double(expiresAt.milliseconds - now.milliseconds) / day).rounded(.down))
    }

    /// Returns a warning if the certificate expires within 30 days or has expired; else nil.
    package func warning(at now: Timestamp) -> String? {
        let days = remainingDays(at: now)
        guard days <= 30 else { return nil }
        return days < 0
            ? "the certificate of the listener \(name) has expired: clients cannot connect"
            : "the certificate of the listener \(name) expires in \(days) days"
    }
}
