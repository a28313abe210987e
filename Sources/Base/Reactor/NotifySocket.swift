// Sends status notifications to a service manager such as systemd. See sd_notify(3).

import CLinux
import Glibc

/// The socket named by NOTIFY_SOCKET. Thread-safe.
package struct NotifySocket: Sendable {
    private let path: String
    /// The maximum interval between keepalives, or nil if the watchdog is disabled.
    package let watchdogInterval: Duration?

    /// Returns nil if NOTIFY_SOCKET is unset or empty.
    package init?(_ variables: [(name: String, value: String)]) {
        func value(_ name: String) -> String? { variables.last { $0.name == name }?.value }
        guard let path = value("NOTIFY_SOCKET"), !path.isEmpty else { return nil }
        self.path = path
        // Ignore watchdog variables that were inherited from a parent process.
        let isWatched = value("WATCHDOG_PID").map { $0 == "\(Process.pid)" } ?? true
        watchdogInterval = value("WATCHDOG_USEC").flatMap { Int64($0) }.flatMap {
            isWatched && $0 > 0 ? .microseconds($0) : nil
        }
    }

    /// Sends the lines as one datagram without blocking. Returns false if the socket buffer is full.
    package func send(_ lines: [String]) -> Bool {
        unsafe martlet_service_send(path, lines.joined(separator: "\n")) != -EAGAIN
    }
}
