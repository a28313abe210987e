// The socket where the service manager that has started the process, such as systemd, expects its messages
// (sd_notify(3)).

import CLinux
import Glibc

/// The socket that NOTIFY_SOCKET names. Any thread may call.
package struct NotifySocket: Sendable {
    private let path: String
    /// The maximum interval between keepalives, or nil if the watchdog is disabled.
    package let watchdogInterval: Duration?

    /// Returns nil if `variables` name no socket.
    package init?(_ variables: [(name: String, value: String)]) {
        func value(_ name: String) -> String? { variables.last { $0.name == name }?.value }
        guard let path = value("NOTIFY_SOCKET"), !path.isEmpty else { return nil }
        self.path = path
        // A parent that does not clear its environment passes its own watchdog on.
        let isWatched = value("WATCHDOG_PID").map { $0 == "\(Process.identifier)" } ?? true
        watchdogInterval = value("WATCHDOG_USEC").flatMap { Int64($0) }.flatMap {
            isWatched && $0 > 0 ? .microseconds($0) : nil
        }
    }

    /// Sends the lines as one datagram without blocking. Returns false if the socket buffer is full.
    package func send(_ lines: [String]) -> Bool {
        unsafe martlet_service_send(path, lines.joined(separator: "\n")) != -EAGAIN
    }
}
