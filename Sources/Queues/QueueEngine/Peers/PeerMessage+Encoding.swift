// The wire format of `PeerMessage`, the protocol between an AMQP client's broker and a queue leader: a tag for each
// case, then its values in order. Numbers are varlongs and byte strings are length-prefixed. A broker rejects the whole
// request if it cannot decode one message, so send a new case only to brokers with a `ClusterFeature` for it.
//
// Calls go to the leader and events come from it. Both carry an attachment epoch, which the client's broker increases
// whenever it attaches (resends its consumers, unacked deliveries and not yet durable acks). It is unrelated to the
// leader epoch. `PeerMessage` documents each case.

import AmqpEncoding
import Basics
package import Bytes
import Selectors
import ShareGroups
import Transactions

struct MalformedPeerMessage: Error {}

/// The encoded flags of `ConsumerOptions`. Older brokers know only `exclusive`.
private enum ConsumerFlag: Int64 {
    case exclusive = 1
    case browser = 2
    case groups = 4
    case standby = 8
    case selector = 16
    case canceled = 32
}

/// A delivery's arrival time is in the upper bits of its flags. Zero means unknown.
private enum ArrivalBits {
    static let shift: Int64 = 8
    static let validTimes: Range<Int64> = 1..<1 << 54
}

package struct PeerMessageReader {
    private var reader: ByteReader

    package init(_ bytes: ByteSlice) { reader = ByteReader(bytes) }

    package var isAtEnd: Bool { reader.remaining == 0 }

    mutating func number() throws -> Int64 { try reader.readVarlong("number") }
    mutating func count() throws -> Int { Int(try Int32(exactly: number()).flatMap { $0 < 0 ? nil : $0 }.orThrow()) }
    /// A message ID, offset or counter, bounded so that arithmetic on it cannot overflow.
    fileprivate mutating func id() throws -> Int64 {
        let id = try number()
        guard (0..<1 << 62).contains(id) else { throw MalformedPeerMessage() }
        return id
    }
    private mutating func prefetch() throws -> Prefetch {
        let prefetch = try number()
        guard prefetch >= -1 else { throw MalformedPeerMessage() }
        return Prefetch(number: Int(prefetch))
    }
    /// Zero stands for a get.
    fileprivate mutating func consumer() throws -> Int64? {
        let id = try number()
        return id == 0 ? nil : id
    }
    fileprivate mutating func client() throws -> UInt64 { UInt64(bitPattern: try number()) }
    fileprivate mutating func uuid() throws -> Uuid { try reader.readUuid("id") }
    fileprivate mutating func bytes() throws -> ByteSlice { try reader.readSlice(count(), field: "bytes") }
    fileprivate mutating func epoch() throws -> LeaderEpoch { LeaderEpoch(Int32(clamping: try number())) }
    fileprivate mutating func disposition() throws -> Disposition { try Disposition(rawValue: number()).orThrow() }
    fileprivate mutating func message() throws -> Message { try Message(envelope: bytes(), body: bytes()) }

    private mutating func table() throws -> FieldTable {
        var fields = FieldReader(try bytes())
        return try fields.table()
    }

    /// Each element takes at least one byte, so the input size bounds memory use.
    fileprivate mutating func list<Element>(_ element: (inout PeerMessageReader) throws -> Element) throws -> [Element]
    {
        var elements: [Element] = []
        for _ in 0..<(try count()) { elements.append(try element(&self)) }
        return elements
    }

    mutating func peerMessage() throws -> PeerMessage {
        switch try number() {
        case 0: try .call(queue: uuid(), attachmentEpoch: number(), call())
        case 1: try .event(queue: uuid(), attachmentEpoch: number(), event())
        case 2: try .reattachRequest(queue: uuid(), epoch())
        case 3: try .reattachResponse(queue: uuid(), epoch())
        case 4: try .credit(client: client(), byteCount: count())
        case 5: try .directReply(host: ShortString(bytes()), address: ShortString(bytes()), message())
        case 6: try .catchUp(Offset(id()))
        case 7: try .caughtUp(Offset(id()))
        case 8: try .query(number: number(), table())
        case 9: try .report(number: number(), table())
        case 10: try .handover(queue: uuid(), bounds())
        default: throw MalformedPeerMessage()
        }
    }

    /// The offsets below which a former leader may have delivered messages: one for all priority levels, then higher
    /// ones per level.
    private mutating func bounds() throws -> DeliveryBounds {
        var bounds = DeliveryBounds(end: try id())
        bounds.reservationId = try number()
        for _ in 0..<(try count()) { try bounds.raise(level: count(), to: id()) }
        return bounds
    }

    /// Tags 0 and 6 are both attachments. Tag 6 adds the leader epoch of the last delivery, which older brokers cannot
    /// decode.
    package mutating func call() throws -> QueueCall {
        switch try number() {
        case 0: try .attach(attachment(nil))
        case 1: try .append(number: number(), bytes(), isRetry: number() != 0)
        case 2: try .settle(IdList(list { try $0.id() }), consumer: consumer(), disposition())
        case 3: try .cancel(consumer: number())
        case 4: try .setPrefetch(consumer: number(), prefetch: prefetch())
        case 5: try .request(number: number(), request())
        case 6: try .attach(attachment(epoch()))
        case 7: try .detachDelivery(id: id(), consumer: number())
        default: throw MalformedPeerMessage()
        }
    }

    private mutating func attachment(_ epoch: LeaderEpoch?) throws -> Attachment {
        try Attachment(
            consumers: list { try $0.options() }, unackedDeliveries: list { try ($0.ref(), $0.consumer()) },
            unpersistedDispositions: list { try ($0.id(), $0.disposition()) }, deliveryEpoch: epoch)
    }

    private mutating func request() throws -> QueueRequest {
        switch try number() {
        case 0: .count
        case 1: .get
        case 2: .purge
        case 3: try .consume(options())
        case 4: .sync
        case 5: .flush
        case 6: try .drain(consumer: number())
        case 7: try .read(id: id())
        case 8: try .checkCapacity(demand())
        case 9: try .findMessage(id: bytes())
        case 10:
            try .prepare(
                PreparedCommit(
                    reader.readCommitId(), acknowledged: list { try $0.idRange() }, rejected: list { try $0.idRange() })
            )
        case 11: try .endCommit(reader.readCommitId(), isCommitted: number() == 1)
        case 12: try .awaitVisible(reader.readCommitId())
        case 13:
            try .commit(
                SingleWriteCommit(
                    IdList(list { try $0.id() }), consumer: consumer(), isRetry: number() == 1))
        default: throw MalformedPeerMessage()
        }
    }

    private mutating func idRange() throws -> Range<Int64> {
        let (first, last) = try (id(), id())
        guard first <= last else { throw MalformedPeerMessage() }
        return first..<last + 1
    }

    private mutating func demand() throws -> QueueDemand {
        var demand = QueueDemand()
        demand.count = try count()
        demand.bodyBytes = try count()
        demand.recordBytes = try count()
        return demand
    }

    private mutating func options() throws -> ConsumerOptions {
        let (consumer, client, prefetch, priority, flags) = try (number(), client(), prefetch(), number(), number())
        func has(_ flag: ConsumerFlag) -> Bool { flags & flag.rawValue != 0 }
        var options = ConsumerOptions(
            id: consumer, client: client, prefetch: prefetch, priority: Int(priority), isExclusive: has(.exclusive))
        switch try number() {
        case 0: options.start = .next
        case 1: options.start = .last
        case 2: options.start = .offset(try number())
        default: options.start = .time(Timestamp(milliseconds: try number()))
        }
        options.isBrowser = has(.browser)
        options.usesGroups = has(.groups)
        options.isStandby = has(.standby)
        options.isCanceled = has(.canceled)
        if has(.browser) { options.browseEnd = try id() }
        if has(.selector) {
            let text = String(decoding: try bytes().array, as: UTF8.self)
            options.selector = try (try? Selector(text)).orThrow()
        }
        return options
    }

    /// The priority is encoded as 0 for none, and otherwise as the priority plus one.
    private mutating func ref() throws -> MessageRef {
        let (id, bodyBytes, priority) = try (id(), count(), count())
        return MessageRef(id: id, bodyBytes: bodyBytes, priority: priority == 0 ? nil : priority - 1)
    }

    private mutating func delivery() throws -> DeliveryRun {
        var entry = try QueuedMessage(id: id(), message: message(), requeueCount: count())
        let flags = try number()
        entry.isPossiblyDelivered = flags & 1 != 0
        entry.isCopy = flags & 2 != 0
        let arrival = flags >> ArrivalBits.shift
        if ArrivalBits.validTimes.contains(arrival) { entry.arrival = Timestamp(milliseconds: arrival) }
        return DeliveryRun(entry)
    }

    private mutating func event() throws -> QueueEvent {
        switch try number() {
        case 0: .detached
        case 1: try .appended(number: number(), appendResult())
        case 2: try .deliver(consumer: number(), client: client(), delivery())
        case 3:
            try .response(
                number: number(),
                QueueResponse(
                    readyCount: count(), consumerCount: count(), start: id(),
                    rejection: QueueResponse.Rejection(rawValue: number()),
                    delivery: list { try $0.delivery() }.first))
        case 4: try .dispositionsStored(count: Int(id()))
        case 5: try .consumerDisplaced(consumer: number())
        case 6: try .truncated(end: id())
        case 7: try .flow(isBlocked: number() != 0)
        case 8: try .browseEnded(consumer: number())
        default: throw MalformedPeerMessage()
        }
    }

    private mutating func appendResult() throws -> QueueAppendResult {
        switch try number() {
        case 0: .stored
        case 1: try .full(fittingIndices: list { try $0.count() })
        case 2: .retry
        case 3: .diskFull
        case 5: .commitEnded
        default: .failed
        }
    }
}

extension Optional {
    fileprivate func orThrow() throws -> Wrapped { if let self { self } else { throw MalformedPeerMessage() } }
}

extension ByteWriter {
    mutating func put(_ numbers: Int64...) { for number in numbers { writeVarlong(number) } }

    private mutating func put(counts: Int...) { for count in counts { writeVarlong(Int64(Int32(clamping: count))) } }

    private mutating func put(bytes: ByteSlice...) {
        for part in bytes {
            put(counts: part.count)
            write(part)
        }
    }

    private mutating func put(_ tag: Int64, queue: Uuid, number: Int64) {
        put(tag)
        writeUuid(queue)
        put(number)
    }

    private mutating func put(_ tag: Int64, number: Int64, table: FieldTable) {
        var inner = ByteWriter(capacity: 256)
        inner.write(table: table)
        put(tag, number)
        put(bytes: inner.finishSlice())
    }

    /// `withArrival` needs `ClusterFeature.amqpSelectors`, because older brokers take any flag to mean redelivered.
    mutating func put(_ peerMessage: PeerMessage, withArrival: Bool) {
        switch peerMessage {
        case .call(let queue, let attachmentEpoch, let call):
            put(0, queue: queue, number: attachmentEpoch)
            put(call)
        case .event(let queue, let attachmentEpoch, let event):
            put(1, queue: queue, number: attachmentEpoch)
            put(event, withArrival: withArrival)
        case .reattachRequest(let queue, let epoch): put(2, queue: queue, number: Int64(epoch.rawValue))
        case .reattachResponse(let queue, let epoch): put(3, queue: queue, number: Int64(epoch.rawValue))
        case .credit(let client, let count): put(4, Int64(bitPattern: client), Int64(count))
        case .directReply(let host, let address, let message):
            put(5)
            put(bytes: ByteSlice(host.bytes), ByteSlice(address.bytes), message.envelope, message.body)
        case .catchUp(let offset): put(6, offset.rawValue)
        case .caughtUp(let offset): put(7, offset.rawValue)
        case .query(let number, let table): put(8, number: number, table: table)
        case .report(let number, let table): put(9, number: number, table: table)
        case .handover(let queue, let bounds):
            put(10, queue: queue, number: bounds.commonEnd)
            put(bounds.reservationId, Int64(bounds.levelsAboveCommonEnd.count))
            for level in bounds.levelsAboveCommonEnd { put(Int64(level), bounds.end(of: level)) }
        }
    }

    package mutating func put(_ call: QueueCall) {
        switch call {
        case .attach(let attachment):
            if let epoch = attachment.deliveryEpoch { put(6, Int64(epoch.rawValue)) } else { put(0) }
            put(counts: attachment.consumers.count)
            for options in attachment.consumers { put(options) }
            put(counts: attachment.unackedDeliveries.count)
            for (ref, consumer) in attachment.unackedDeliveries {
                put(ref.id, Int64(ref.bodyBytes), Int64((ref.priority ?? -1) + 1), consumer ?? 0)
            }
            put(counts: attachment.unpersistedDispositions.count)
            for (id, disposition) in attachment.unpersistedDispositions { put(id, disposition.rawValue) }
        case .append(let number, let batch, let isRetry, _):
            put(1, number)
            put(bytes: batch)
            put(isRetry ? 1 : 0)
        case .settle(let ids, let consumer, let disposition):
            put(counts: 2, ids.count)
            for id in ids.ids { put(id) }
            put(consumer ?? 0, disposition.rawValue)
        case .cancel(let consumer): put(3, consumer)
        case .detachDelivery(let id, let consumer): put(7, id, consumer)
        case .setPrefetch(let consumer, let prefetch): put(4, consumer, Int64(prefetch.number))
        case .request(let number, let request):
            put(5, number)
            put(request)
        }
    }

    private mutating func put(_ request: QueueRequest) {
        switch request {
        case .count: put(0)
        case .get: put(1)
        case .purge: put(2)
        case .consume(let options):
            put(3)
            put(options)
        case .sync: put(4)
        case .flush: put(5)
        case .drain(let consumer): put(6, consumer)
        case .read(let id): put(7, id)
        case .checkCapacity(let demand): put(counts: 8, demand.count, demand.bodyBytes, demand.recordBytes)
        case .findMessage(let id):
            put(9)
            put(bytes: id)
        case .prepare(let commit):
            put(10)
            write(commit.id)
            for ranges in [commit.acknowledged, commit.rejected] {
                put(counts: ranges.count)
                for range in ranges { put(range.lowerBound, range.upperBound - 1) }
            }
        case .endCommit(let commit, let isCommitted):
            put(11)
            write(commit)
            put(isCommitted ? 1 : 0)
        case .awaitVisible(let commit):
            put(12)
            write(commit)
        case .commit(let commit):
            put(counts: 13, commit.ids.count)
            for id in commit.ids.ids { put(id) }
            put(commit.consumer ?? 0, commit.isRetry ? 1 : 0)
        }
    }

    private mutating func put(_ options: ConsumerOptions) {
        let flags: [(ConsumerFlag, isSet: Bool)] = [
            (.exclusive, options.isExclusive), (.browser, options.isBrowser), (.groups, options.usesGroups),
            (.standby, options.isStandby), (.selector, options.selector != nil), (.canceled, options.isCanceled),
        ]
        put(
            options.id, Int64(bitPattern: options.client), Int64(options.prefetch.number), Int64(options.priority),
            flags.reduce(0) { $1.isSet ? $0 | $1.0.rawValue : $0 })
        switch options.start {
        case .next: put(0)
        case .last: put(1)
        case .offset(let offset): put(2, offset)
        case .time(let time): put(3, time.milliseconds)
        }
        if options.isBrowser { put(options.browseEnd) }
        if let selector = options.selector { put(bytes: ByteSlice(Array(selector.text.utf8))) }
    }

    private mutating func put(_ run: DeliveryRun, withArrival: Bool) {
        precondition(run.count == 1, "a run must be split before it is encoded")
        let entry = run.entries[0]
        put(entry.id)
        put(bytes: entry.message.envelope, entry.message.body)
        put(counts: entry.requeueCount)
        let flags: Int64 = (entry.isPossiblyDelivered ? 1 : 0) | (entry.isCopy ? 2 : 0)
        let arrival = entry.arrival.milliseconds
        put(withArrival && ArrivalBits.validTimes.contains(arrival) ? arrival << ArrivalBits.shift | flags : flags)
    }

    private mutating func put(_ event: QueueEvent, withArrival: Bool) {
        switch event {
        case .detached: put(0)
        case .appended(let number, let appendResult):
            put(1, number)
            put(appendResult)
        case .deliver(let consumer, let client, let run):
            put(2, consumer, Int64(bitPattern: client))
            put(run, withArrival: withArrival)
        case .response(let number, let response):
            put(3, number)
            put(counts: response.readyCount, response.consumerCount)
            put(response.start, response.rejection?.rawValue ?? 0, response.delivery == nil ? 0 : 1)
            if let run = response.delivery { put(run, withArrival: withArrival) }
        case .dispositionsStored(let count): put(4, Int64(count))
        case .consumerDisplaced(let consumer): put(5, consumer)
        case .truncated(let end): put(6, end)
        case .flow(let isBlocked): put(7, Int64(isBlocked ? 1 : 0))
        case .browseEnded(let consumer): put(8, consumer)
        case .written: preconditionFailure("only a handle on the leader's broker is told of written batches")
        }
    }

    private mutating func put(_ appendResult: QueueAppendResult) {
        switch appendResult {
        case .stored: put(0)
        case .full(let fittingIndices):
            put(counts: 1, fittingIndices.count)
            for index in fittingIndices { put(counts: index) }
        case .retry: put(2)
        case .diskFull: put(3)
        case .failed: put(4)
        case .commitEnded: put(5)
        }
    }
}
