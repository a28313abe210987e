// Recognizes a connection from another node by the client ID in its first request. Clients and brokers often share a
// listener, and the peer type must be known before that request is charged to a memory budget. The result is only a
// hint: `KafkaSession` also checks the listener and the peer's permissions.

import Bytes

struct BrokerDetector {
    /// The byte offset of the client ID, after the frame length, API key, version, correlation ID and client ID length.
    private static let clientIdStart = 14
    /// In both Martlet and Apache Kafka, the node ID follows the prefix.
    private static let prefixes = [Array("broker-".utf8), Array("node-".utf8)]
    private static let bytesNeeded = clientIdStart + 8

    private var head: [UInt8] = []

    /// Consumes the connection's next bytes. Returns nil if more are needed; a complete first request is always enough.
    mutating func isBroker(after bytes: ByteSlice) -> Bool? {
        head += bytes.prefix(BrokerDetector.bytesNeeded - head.count).array
        guard head.count >= 4,
            head.count >= min(BrokerDetector.bytesNeeded, 4 + Int(ByteSlice(head).load(Int32.self, at: 0)))
        else {
            return nil
        }
        let clientId = head.dropFirst(BrokerDetector.clientIdStart)
        let digits = UInt8(ascii: "0")...UInt8(ascii: "9")
        return BrokerDetector.prefixes.contains {
            clientId.starts(with: $0) && digits.contains(clientId.dropFirst($0.count).first ?? 0)
        }
    }
}
