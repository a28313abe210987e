// Decodes the AMQP 0-9-1 methods that clients send. The class IDs are 10 (connection), 20 (channel), 30 (access), 40
// (exchange), 50 (queue), 60 (basic), 85 (confirm) and 90 (tx).

import AmqpEncoding
package import Bytes
import QueueEngine

package struct ClientMethod: Sendable {
    enum Kind: Sendable {
        indirect case startOk(properties: FieldTable, mechanism: ShortString, response: [UInt8])
        case tuneOk(maxChannels: UInt16, maxFrame: UInt32, heartbeatSeconds: UInt16)
        case open(virtualHost: ShortString)
        case close, closeOk, updateSecret
        /// Content frames follow.
        indirect case publish(Publication, isImmediate: Bool)
        /// Any other method of a channel.
        case operation(QueueOperation)
    }

    let id: MethodId
    private(set) var kind = Kind.close
    /// False if the client has set no-wait, or the method has no response.
    private var wantsResponse = true

    var ticket: ReplyTicket { id.ticket(wantsResponse: wantsResponse) }

    /// Reads the payload of a method frame.
    package init(_ payload: ByteSlice) throws(AmqpError) {
        var reader = MethodReader(payload)
        id = MethodId(classId: try reader.integer(), methodId: try reader.integer())
        do throws(AmqpError) {
            let kind: Kind? =
                switch id.classId {
                case 10: try connectionMethod(&reader)
                case 20, 30: try channelMethod(&reader).map(Kind.operation)
                case 40, 50: try definitionMethod(&reader).map(Kind.operation)
                case 60 where id == .basicPublish: try ClientMethod.publish(&reader)
                default: try messageMethod(&reader).map(Kind.operation)
                }
            guard let kind else { throw AmqpError(.commandInvalid, explanation: "unimplemented method") }
            self.kind = kind
        } catch {
            throw error.at(id)
        }
    }

    /// What the method means on an open connection. A publish also needs its content.
    func operation(on channel: UInt16) -> QueueOperation {
        switch kind {
        case .close where channel == 0: .close
        case .updateSecret where channel == 0: .ping
        case .operation(let operation) where channel != 0: operation
        default: .refuse(QueueError(.invalidCommand, explanation: "unimplemented method"))
        }
    }

    static func unsupported(_ explanation: String) -> QueueOperation {
        .refuse(QueueError(.unsupported, explanation: explanation))
    }

    private static func publish(_ reader: inout MethodReader) throws(AmqpError) -> Kind {
        _ = try reader.integer(UInt16.self)
        let exchange = try reader.shortString()
        let key = try reader.shortString()
        let bits = try reader.bits()
        return .publish(Publication(exchange: exchange, key: key, isMandatory: bits[0]), isImmediate: bits[1])
    }

    private func connectionMethod(_ reader: inout MethodReader) throws(AmqpError) -> Kind? {
        switch (id.classId, id.methodId) {
        case (10, 11):
            .startOk(
                properties: try reader.table(), mechanism: try reader.shortString(),
                response: try reader.longString().array)
        case (10, 31):
            .tuneOk(
                maxChannels: try reader.integer(), maxFrame: try reader.integer(),
                heartbeatSeconds: try reader.integer())
        case (10, 40): .open(virtualHost: try reader.shortString())
        case (10, 50): .close
        case (10, 51): .closeOk
        case (10, 70): .updateSecret
        default: nil
        }
    }

    private mutating func channelMethod(_ reader: inout MethodReader) throws(AmqpError) -> QueueOperation? {
        switch (id.classId, id.methodId) {
        case (20, 10): return .openChannel
        case (20, 20): return try reader.bits()[0] ? .ping : ClientMethod.unsupported("active=false")
        case (20, 21): return ignore()
        case (20, 40): return .closeChannel
        case (20, 41): return .confirmChannelFailure
        // The obsolete access.request. Its response carries a ticket that grants nothing and is never checked.
        case (30, 10): return .ping
        default: return nil
        }
    }

    /// For a client's response that the broker does not wait for: channel.flow-ok or basic.cancel-ok.
    private mutating func ignore() -> QueueOperation {
        wantsResponse = false
        return .ping
    }

    /// Exchange and queue methods start with a reserved field and a name. queue.unbind (50, 50) has no no-wait bit.
    private mutating func definitionMethod(_ reader: inout MethodReader) throws(AmqpError) -> QueueOperation? {
        _ = try reader.integer(UInt16.self)
        let name = try reader.shortString()
        switch (id.classId, id.methodId) {
        case (40, 10):
            let type = try reader.shortString()
            let bits = try bits(&reader, noWaitAt: 4)
            return .declareExchange(
                ExchangeDeclaration(
                    name: name, type: type, isPassive: bits[0], isDurable: bits[1], isAutoDelete: bits[2],
                    isInternal: bits[3], arguments: try reader.declarationArguments()))
        case (40, 20): return .deleteExchange(name, ifUnused: try bits(&reader, noWaitAt: 1)[0])
        case (40, 30), (40, 40), (50, 20), (50, 50):
            let source = try reader.shortString()
            let key = try reader.shortString()
            if id.methodId != 50 { _ = try bits(&reader, noWaitAt: 0) }
            let binding = BindingDeclaration(
                destination: id.classId == 40 ? .exchange(name) : .queue(name), source: source, key: key,
                arguments: try reader.table())
            return id.methodId < 40 ? .bind(binding) : .unbind(binding)
        case (50, 10):
            let bits = try bits(&reader, noWaitAt: 4)
            return .declareQueue(
                QueueDeclaration(
                    name: name, isPassive: bits[0], isDurable: bits[1], isExclusive: bits[2], isAutoDelete: bits[3],
                    arguments: try reader.declarationArguments()))
        case (50, 30):
            _ = try bits(&reader, noWaitAt: 0)
            return .purge(name)
        case (50, 40):
            let bits = try bits(&reader, noWaitAt: 2)
            return .deleteQueue(name, ifUnused: bits[0], ifEmpty: bits[1])
        default: return nil
        }
    }

    private mutating func messageMethod(_ reader: inout MethodReader) throws(AmqpError) -> QueueOperation? {
        if id.classId == 60, id.methodId == 20 || id.methodId == 70 {
            _ = try reader.integer(UInt16.self)
        }
        switch (id.classId, id.methodId) {
        case (60, 10):
            let size = try reader.integer(UInt32.self)
            let limit = Prefetch(number: Int(try reader.integer(UInt16.self)))
            let isGlobal = try reader.bits()[0]
            return size == 0
                ? .setPrefetch(limit, isShared: isGlobal) : ClientMethod.unsupported("prefetch_size!=0 (\(size))")
        case (60, 20):
            let queue = try reader.shortString()
            let tag = try reader.shortString()
            let bits = try bits(&reader, noWaitAt: 3)
            return .consume(
                Subscription(
                    queue: queue, tag: tag, needsAcknowledgements: !bits[1], isExclusive: bits[2],
                    arguments: try reader.table()))
        case (60, 30):
            let tag = try reader.shortString()
            _ = try bits(&reader, noWaitAt: 0)
            return .cancel(tag: tag)
        case (60, 31): return ignore()
        case (60, 70): return .get(try reader.shortString(), needsAcknowledgement: !(try reader.bits()[0]))
        case (60, 80):
            let tag = try reader.integer(UInt64.self)
            return ClientMethod.acknowledge(tag, isMultiple: try reader.bits()[0], as: .acknowledged)
        case (60, 90):
            let tag = try reader.integer(UInt64.self)
            return ClientMethod.acknowledge(tag, isMultiple: false, as: try reader.bits()[0] ? .requeued : .rejected)
        case (60, 100), (60, 110):
            wantsResponse = id.methodId == 110
            return try reader.bits()[0] ? .recover : ClientMethod.unsupported("requeue=false")
        case (60, 120):
            let tag = try reader.integer(UInt64.self)
            let bits = try reader.bits()
            return ClientMethod.acknowledge(tag, isMultiple: bits[0], as: bits[1] ? .requeued : .rejected)
        case (85, 10):
            _ = try bits(&reader, noWaitAt: 0)
            return .selectConfirms
        case (90, 10): return .selectTransactions
        case (90, 20): return .commit
        case (90, 30): return .rollback
        default: return nil
        }
    }

    private mutating func bits(_ reader: inout MethodReader, noWaitAt index: Int) throws(AmqpError) -> PackedBits {
        let bits = try reader.bits()
        wantsResponse = !bits[index]
        return bits
    }

    private static func acknowledge(_ tag: UInt64, isMultiple: Bool, as disposition: Disposition) -> QueueOperation {
        let tags: Acknowledgement.Tags = !isMultiple ? .run(first: tag, count: 1) : tag == 0 ? .all : .through(tag)
        return .acknowledge(Acknowledgement(tags, as: disposition))
    }
}
