// Matches client addresses against the host field of an ACL.

package import Basics

/// The clients that an access rule names.
package enum HostPattern: Hashable, Sendable {
    case any
    case address(HostAddress)
    /// A network (CIDR): the addresses whose first `bits` bits are the same.
    case network(HostAddress, bits: Int)
    /// An invalid address, which matches no client.
    case nobody

    package init(_ text: String) {
        if text == "*" {
            self = .any
        } else if let address = HostAddress(text) {
            self = .address(address)
        } else {
            self = HostPattern.network(text) ?? .nobody
        }
    }

    /// Reads `ADDRESS/BITS`.
    package static func network(_ text: String) -> HostPattern? {
        let parts = text.split(separator: "/", omittingEmptySubsequences: false)
        guard parts.count == 2, let address = HostAddress(parts[0]), parts[1].allSatisfy(\.isNumber),
            let bits = Int(parts[1]),
            bits <= address.bytes.count * 8
        else { return nil }
        return .network(address, bits: bits)
    }

    package func contains(_ host: HostAddress?) -> Bool {
        switch self {
        case .any: true
        case .address(let address): address == host
        case .network(let network, let bits): host.map { network.agrees(with: $0, bits: bits) } ?? false
        case .nobody: false
        }
    }
}
