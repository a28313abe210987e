// Parses broker addresses in the formats used by `advertised.listeners`, environment files and URLs.

import Basics
package import Environment

/// Why a list of brokers is invalid.
package struct AddressError: Error, Hashable, Sendable, CustomStringConvertible {
    package var description: String

    init(_ part: some StringProtocol, reason: String) { description = "'\(part.printable)': \(reason)" }
}

extension ClientSettings {
    /// Protocols with encryption or authentication. They must be selected with `security.protocol`, not an address
    /// prefix.
    private static let secureProtocols: Set = ["SSL", "SASL_SSL", "SASL_PLAINTEXT", "HTTPS", "TLS"]

    /// Parses a list of `HOST[:PORT]`, separated by commas, semicolons, blanks or newlines. An IPv6 address must be in
    /// brackets. The default port is 9092. A protocol or listener name may precede an address, as in
    /// `PLAINTEXT://host:9092`.
    package static func addresses(_ text: String) throws(AddressError) -> [SocketAddress] {
        var found: [SocketAddress] = []
        for part in text.split(whereSeparator: { $0 == "," || $0 == ";" || $0.isNewline }) {
            for token in trimAroundColons(part).split(whereSeparator: \.isWhitespace) {
                let token = token.trimming { $0 == "\"" || $0 == "'" }
                guard !token.isEmpty else { continue }
                let address = try address(token)
                if !found.contains(address) { found.append(address) }
            }
        }
        guard !found.isEmpty else { throw AddressError(text, reason: "HOST:PORT is expected") }
        return found
    }

    /// Removes whitespace around colons, so that `host : 9092` parses as one address.
    private static func trimAroundColons(_ text: Substring) -> String {
        let parts = text.split(separator: ":", omittingEmptySubsequences: false)
        return parts.map { $0.trimming(\.isWhitespace) }.joined(separator: ":")
    }

    private static func address(_ token: Substring) throws(AddressError) -> SocketAddress {
        var rest = token
        for start in token.indices where token[start...].hasPrefix("://") {
            let name = token[..<start].uppercased()
            guard !secureProtocols.contains(name) else {
                throw AddressError(
                    token, reason: "use HOST:PORT, and set security.protocol for encryption or authentication")
            }
            rest = token[start...].dropFirst(3)
            break
        }
        if rest.hasSuffix("/") { rest.removeLast() }
        guard !rest.contains(where: { $0 == "/" || $0 == "@" }) else {
            throw AddressError(token, reason: "HOST:PORT is expected")
        }
        if rest.hasPrefix("[") {
            guard let end = rest.firstIndex(of: "]"), end > rest.index(after: rest.startIndex) else {
                throw AddressError(token, reason: "an IPv6 address needs both brackets, as in [::1]:9092")
            }
            let host = rest[rest.index(after: rest.startIndex)..<end]
            return SocketAddress(host: String(host), port: try port(rest[rest.index(after: end)...], of: token))
        }
        let colon = rest.firstIndex(of: ":") ?? rest.endIndex
        guard !rest[colon...].dropFirst().contains(":") else {
            throw AddressError(token, reason: "an IPv6 address must be in brackets, as in [::1]:9092")
        }
        guard colon > rest.startIndex else { throw AddressError(token, reason: "the host is missing") }
        return SocketAddress(host: String(rest[..<colon]), port: try port(rest[colon...], of: token))
    }

    /// Parses the port. `text` is empty, or begins with a colon.
    private static func port(_ text: Substring, of token: Substring) throws(AddressError) -> UInt16 {
        if text.isEmpty { return 9092 }
        guard text.first == ":", let port = UInt16(text.dropFirst()), port > 0 else {
            throw AddressError(token, reason: "the port must be a number from 1 to 65535")
        }
        return port
    }
}

extension Substring {
    fileprivate func trimming(_ isUnwanted: (Character) -> Bool) -> Substring {
        var kept = drop(while: isUnwanted)
        while let last = kept.last, isUnwanted(last) { kept.removeLast() }
        return kept
    }
}
