// This broker's side of a list in the management API: an index of its connections, channels or consumers, and the rows for a batch of
// index entries.

package import AmqpEncoding
package import Basics

package enum ClientKind: String {
    case connections, channels, consumers

    package var key: ShortString { ShortString(rawValue.utf8) }
}

/// Locates a connection, channel or consumer, and has the names by which it is sorted.
package struct ClientAddress {
    package let broker: NodeId
    let connection: Int
    package let vhost: ShortString
    package let connectionName: ShortString
    package var channel = 0
    package var consumerId = 0
    var consumerTag: ShortString = ""

    package var encoded: FieldValue {
        .array([
            .long(Int(broker.rawValue)), .long(connection), .text(vhost), .text(connectionName), .long(channel),
            .long(consumerId), .text(consumerTag),
        ])
    }
}

extension ClientAddress {
    package init?(_ encoded: FieldValue) {
        let items = encoded.items
        guard items.count >= 7, let broker = items[0].number, let connection = items[1].number,
            let vhost = items[2].shortString, let name = items[3].shortString, let channel = items[4].number,
            let consumerId = items[5].number, let tag = items[6].shortString
        else { return nil }
        self.init(
            broker: NodeId(Int32(clamping: broker)), connection: connection, vhost: vhost, connectionName: name,
            channel: channel, consumerId: consumerId, consumerTag: tag)
    }
}

extension LoopEngine {
    /// An index response starts no further connection after this many connections and addresses.
    private static let indexBatchSize = 2048

    /// Lists the matching addresses, starting at connection ID `from`. `next` is present if there are more connections.
    func clientIndex(_ request: FieldTable) -> FieldTable {
        guard let kind = request["kind"]?.string.flatMap(ClientKind.init) else { return [:] }
        let start = request.count("from")
        let channelNumber = request["channel"]?.number
        let queue = request["queue"]?.string.flatMap { Uuid($0) }
        var addresses: [FieldValue] = []
        for (visitedCount, client) in connections.drop(while: { $0.id < start }).enumerated() {
            guard visitedCount + addresses.count < LoopEngine.indexBatchSize else {
                return ["addresses": .array(addresses), "next": .long(Int(clamping: client.id))]
            }
            guard client.matches(request) else { continue }
            var address = ClientAddress(
                broker: nodeId, connection: Int(clamping: client.id), vhost: client.options.virtualHost,
                connectionName: client.name.shortString ?? "")
            guard kind != .connections else {
                addresses.append(address.encoded)
                continue
            }
            for channel in client.sortedChannels where channelNumber == nil || channelNumber == Int(channel.number) {
                address.channel = Int(channel.number)
                guard kind == .consumers else {
                    addresses.append(address.encoded)
                    continue
                }
                let consumers = channel.consumers.values.filter { queue == nil || $0.proxy.queue.id == queue }
                for consumer in consumers.sorted(by: { $0.options.id < $1.options.id }) {
                    address.consumerId = Int(consumer.options.id)
                    address.consumerTag = consumer.tag
                    addresses.append(address.encoded)
                }
            }
        }
        return ["addresses": .array(addresses)]
    }

    /// Joins the loops' indexes, up to the first that is incomplete. Connection IDs ascend with the loop index.
    static func mergeClientIndexes(_ parts: [FieldTable]) -> FieldTable {
        var addresses: [FieldValue] = []
        for part in parts {
            let added = part["addresses"]?.items ?? []
            if addresses.count >= indexBatchSize, let next = added.first.flatMap(ClientAddress.init)?.connection {
                return ["addresses": .array(addresses), "next": .long(next)]
            }
            addresses += added
            if let next = part["next"] { return ["addresses": .array(addresses), "next": next] }
        }
        return ["addresses": .array(addresses)]
    }

    /// Returns one value per address: its row, or void if it belongs to another broker or loop, or no longer exists.
    func clientRows(_ request: FieldTable) -> [FieldValue] {
        guard let kind = request["kind"]?.string.flatMap(ClientKind.init) else { return [] }
        return (request["addresses"]?.items ?? []).map {
            ClientAddress($0).flatMap { row(kind, at: $0) }.map(FieldValue.table) ?? .void
        }
    }

    private func row(_ kind: ClientKind, at address: ClientAddress) -> FieldTable? {
        // A restarted broker reuses connection IDs, so the name is checked too.
        guard address.broker == nodeId, let client = client(UInt64(clamping: address.connection)),
            client.name.shortString == address.connectionName
        else { return nil }
        let channel = client.channels[UInt16(clamping: address.channel)]
        switch kind {
        case .connections: return client.report
        case .channels: return channel?.report
        case .consumers:
            return channel?.consumers[address.consumerTag].flatMap {
                $0.options.id == address.consumerId ? $0.report : nil
            }
        }
    }
}
