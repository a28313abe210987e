// The fields of a message that a Kafka record has no place for. They are stored in the record header `rocketmq`:
//
//     version (1) | flag (4) | born time (8) | retries (4) | born host (8 or 20)

package import Bytes

package struct MessageOrigin: Equatable, Sendable {
    private static let version: UInt8 = 0
    private static let hostPosition = 17

    /// An integer that only applications interpret.
    package var flag: Int32
    package var bornTime: Int64
    package var bornHost: MessageHost
    /// How often consumers have sent the message back.
    package var retryCount: Int32

    package init(flag: Int32 = 0, bornTime: Int64, bornHost: MessageHost = .unknown, retryCount: Int32 = 0) {
        self.flag = flag
        self.bornTime = bornTime
        self.bornHost = bornHost
        self.retryCount = max(0, retryCount)
    }

    /// Returns nil if the header is malformed. Any Kafka producer can set it.
    package init?(header: ByteSlice) {
        guard let host = MessageHost(bytes: header.dropFirst(MessageOrigin.hostPosition)),
            header[0] == MessageOrigin.version
        else { return nil }
        self.init(
            flag: header.load(Int32.self, at: 1), bornTime: header.load(Int64.self, at: 5), bornHost: host,
            retryCount: header.load(Int32.self, at: 13))
    }

    package var header: ByteSlice {
        var writer = ByteWriter(capacity: MessageOrigin.hostPosition + bornHost.bytes.count)
        writer.writeInteger(MessageOrigin.version)
        writer.writeInteger(flag)
        writer.writeInteger(bornTime)
        writer.writeInteger(retryCount)
        writer.write(bornHost.bytes)
        return writer.finishSlice()
    }
}
