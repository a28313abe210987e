// Which Host headers the admin listener accepts. A web site can have its name point to the loopback address, and so make the
// browser of a visitor send requests here; but the browser then names that site.

package import Configuration

package struct HostNames: Sendable {
    private let names: Set<String>

    package init(_ node: NodeConfiguration) {
        let listeners = [node.adminListener, node.managementListener].compactMap(\.self) + node.listeners + node.advertised
        names = Set(listeners.map { $0.host.lowercased() }).union(["localhost"])
    }

    /// Whether `header` names this node. Browsers always send the header, other clients need not.
    package func accept(_ header: String?) -> Bool {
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
