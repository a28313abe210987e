// The address of a message's producer or broker: 4 or 16 bytes of IP address, and a four-byte port.

import Basics
package import Bytes

package struct MessageHost: Equatable, Sendable {
    package static let unknown = MessageHost(address: [0, 0, 0, 0], port: 0)

    package let bytes: ByteSlice

    /// Returns nil unless `host` is an IP address.
    package init?(_ host: String, port: UInt16) {
        guard let address = HostAddress(host) else { return nil }
        self.init(address: address.bytes, port: port)
    }

    /// Returns nil for a wrong length, and for a port that Java would refuse.
    package init?(bytes: ByteSlice) {
        guard bytes.count == 8 || bytes.count == 20, bytes.load(UInt32.self, at: bytes.count - 4) <= 0xffff else {
            return nil
        }
        self.bytes = bytes
    }

    private init(address: [UInt8], port: UInt16) {
        var writer = ByteWriter(capacity: 20)
        writer.write(address)
        writer.writeInteger(UInt32(clamping: port))
        bytes = writer.finishSlice()
    }

    var isIPv6: Bool { bytes.count == 20 }

    /// The ID with which a client can ask this broker for the message at `position`.
    package func offsetMessageId(of position: Int64) -> String {
        var writer = ByteWriter(capacity: 28)
        writer.write(bytes)
        writer.writeInteger(position)
        return writer.finishSlice().uppercaseHex
    }
}

extension ByteSlice {
    /// The form of RocketMQ's message IDs.
    package var uppercaseHex: String {
        func digit(_ value: UInt8) -> UInt8 { value < 10 ? UInt8(ascii: "0") + value : UInt8(ascii: "A") + value - 10 }
        let digits = (0..<2 * count).map { digit($0.isMultiple(of: 2) ? self[$0 / 2] >> 4 : self[$0 / 2] & 15) }
        return String(decoding: digits, as: UTF8.self)
    }
}
