// Recognizes a connection from another node by the client ID of its first request. Clients and brokers often share a listener, and the
// answer is needed before that request is admitted to a memory budget.

import Bytes

struct BrokerDetector {
    /// The position of the client ID: behind the frame length, API key, version, correlation ID and its own length.
    private static let clientIdStart = 14
    /// Martlet and Apache Kafka continue with the node ID.
    private static let prefixes = [Array("broker-".utf8), Array("node-".utf8)]
    private static let bytesNeeded = clientIdStart + 8

    private var head: [UInt8] = []

    /// Takes the next bytes of the connection. Returns nil if it needs more, which is never so once the first request is complete.
    mutating func isBroker(after bytes: ByteSlice) -> Bool? {
        head += bytes.prefix(BrokerDetector.bytesNeeded - head.count).array
        guard head.count >= 4, head.count >= min(BrokerDetector.bytesNeeded, 4 + Int(ByteSlice(head).load(Int32.self, at: 0)))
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
