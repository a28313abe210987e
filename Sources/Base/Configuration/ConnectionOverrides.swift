// The value of `max.connections.per.ip.overrides`: connection limits for individual IP addresses or host names.

package import Basics

/// Parses `10.0.0.7:20,::1:5,client.example.com:9`. Each entry's limit follows its last colon.
package struct ConnectionOverrides: Sendable {
    /// Limited because each host name costs one DNS lookup per minute.
    package static let maxNames = 100

    package private(set) var byAddress: [HostAddress: Int] = [:]
    /// A host name's limit applies to all its addresses.
    package private(set) var byName: [(name: String, count: Int)] = []

    /// Returns nil if the text is invalid.
    package init?(_ text: String) {
        for item in splitList(text) {
            guard let colon = item.lastIndex(of: ":"), let count = Int(item[item.index(after: colon)...]), count >= 0
            else {
                return nil
            }
            let host = item[..<colon]
            if let address = HostAddress(host) {
                byAddress[address] = count
            } else if ConnectionOverrides.isHostName(host) {
                byName.append((String(host), count))
            } else {
                return nil
            }
        }
        if byName.count > ConnectionOverrides.maxNames { return nil }
    }

    /// Requires a letter. Otherwise the text is a mistyped IP address, which some resolvers would complete.
    private static func isHostName(_ text: Substring) -> Bool {
        text.utf8.count <= 253 && text.contains(where: \.isLetter)
            && text.unicodeScalars.allSatisfy {
                $0.isASCII && ($0.properties.isAlphabetic || "0123456789-_.".unicodeScalars.contains($0))
            }
    }
}
