// The Host header allowlist of the admin and management listeners, which prevents DNS rebinding: a website can resolve
// its name to the loopback address, but the browser still sends that site's name. Requests for other hosts get a 403,
// except that the management API serves them as non-local requests.

package import Configuration

package struct HostHeaderAllowlist: Sendable {
    private let names: Set<String>

    package init(_ node: NodeConfiguration) {
        let listeners =
            [node.adminListener, node.managementListener].compactMap(\.self) + node.listeners + node.advertised
        names = Set(listeners.map { $0.host.lowercased() }).union(["localhost"])
    }

    /// Whether `header` is an IP address or one of this node's host names. A missing header is allowed, because
    /// browsers always send one.
    package func allows(_ header: String?) -> Bool {
        guard let header else { return true }
        if header.hasPrefix("[") {
            return header.dropFirst().prefix { $0 != "]" }.allSatisfy { $0.isHexDigit || $0 == ":" || $0 == "." }
        }
        var host = header.prefix { $0 != ":" }.lowercased()
        if host.hasSuffix(".") { host.removeLast() }
        let parts = host.split(separator: ".", omittingEmptySubsequences: false)
        return names.contains(host) || parts.count == 4 && parts.allSatisfy { UInt8($0) != nil }
    }
}
