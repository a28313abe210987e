// Checks the records of a release before any of them is routed. A release is read from its delay log without a checksum,
// and a damaged record must not pass for the end of the release, or for a message of a deleted exchange.

import AmqpEncoding
import Basics
import Bytes
import DelayedDelivery
import Records

struct DamagedRelease: Error, CustomStringConvertible {
    let description: String
}

extension ExchangeRelease {
    /// Returns nil if the exchange has been deleted. Throws if any record cannot be routed by that exchange.
    func validatedExchange(in table: DefinitionTable) throws -> Exchange? {
        var reader = try RecordReader(batch, maxDecompressedBytes: .max)
        var exchange: Exchange?
        while let record = try reader.next() {
            guard record.amqpHeader != nil, let header = record.header(DelayedMessages.headerName) else {
                throw DamagedRelease(description: "a record lacks its headers")
            }
            var names = FieldReader(header)
            let host = try names.shortString()
            let name = try names.shortString()
            repeat { _ = try names.shortString() } while !names.isAtEnd
            if let exchange, exchange.declaration.host == host, exchange.name == name { continue }
            guard let named = table.hosts[host]?.exchanges[name], named.id == exchangeId else {
                let exists = table.hosts.values.contains { $0.exchanges.values.contains { $0.id == exchangeId } }
                guard exists else { return nil }
                throw DamagedRelease(description: "a record names another exchange")
            }
            exchange = named
        }
        return exchange
    }
}
