// A stream at its leader: a log that each consumer reads from its own offset on. Nothing is removed; acknowledgements only make room.
//
// Owner: the loop of the queues.

import Basics
import ClusterImage
import Controller
import Environment
import Log
import Metadata
import Operations
import Records
import Replicas
import Replication
import WireProtocol

final class StreamLeader: QueueLeader {
    /// Offsets that a consumer passes in one turn of the loop.
    private static let offsetsPerTurn = 1000

    private static let policyKey = "martlet.amqp.policy"

    private let queue: QueueDefinition
    private let log: QueueLog
    private let host: AmqpHost
    let guests = Guests()
    /// Each with the offset that it gets next.
    private var readers: [(taker: Taker, next: Int64)] = []
    private var isChangingTopic = false

    init(_ queue: QueueDefinition, _ log: QueueLog, _ host: AmqpHost) { (self.queue, self.log, self.host) = (queue, log, host) }

    var hasEnded: Bool { log.hasEnded }
    var consumerCount: Int { readers.count }

    func receive(_ call: QueueCall, from guest: Guest) {
        func taker(_ id: Int64) -> Taker? { readers.first { $0.taker.guest === guest && $0.taker.terms.id == id }?.taker }
        switch call {
        case .attach(let attachment):
            forget(guest.node)
            for terms in attachment.consumers {
                if case .offset(let next) = terms.start { readers.append((Taker(guest, terms, start: host.node.wallClock), next)) }
            }
        case .append(let number, let batch, _):
            log.append(batch) { [self] verdict in
                queue.countAppend(batch, verdict, at: host.loop.now)
                guest.send(.appended(number: number, verdict))
            }
        case .dispose: break
        case .cancel(let id): readers.removeAll { $0.taker.guest === guest && $0.taker.terms.id == id }
        case .limit(let id, let prefetch): taker(id)?.terms.prefetch = prefetch
        case .ask(let number, .consume(let terms)):
            find(terms.start, for: guest) { [self] start in
                guard guest.isAttached else { return }
                let hasRoom = readers.count < QueueLeaders.consumersMax
                if hasRoom { readers.append((Taker(guest, terms, start: host.node.wallClock), start)) }
                guest.send(.answer(number: number, Answer(start: start, rejection: hasRoom ? nil : .tooManyConsumers)))
                host.leaders.markDue(queue.id)
            }
        case .ask(let number, _):
            guest.send(.answer(number: number, Answer(readyCount: Int(max(0, log.end - log.start)), consumerCount: readers.count)))
        }
    }

    private func find(_ start: StreamStart, for guest: Guest, then: @escaping (Int64) -> Void) {
        // A new leader may not know yet how much is committed.
        let end = max(log.end, log.start, log.replica.leader?.epochStart.rawValue ?? 0)
        let (records, limit) = (log.replica.log, Offset(end))
        switch start {
        case .next: then(end)
        case .offset(let offset): then(min(max(offset, log.start), end))
        case .last:
            host.context.runOnPool {
                (try? records.batches(from: Offset(end - 1), limit: limit, recordsMax: 1, bytesMax: 1, .mayBlock))?.first?.header
                    .baseOffset
            } then: {
                then($0?.rawValue ?? (records.isAtHand(Offset(end - 1)) ? end : end - 1))
            }
        case .time(let time):
            host.context.findOffset(at: time, in: log.replica, limit: limit, while: { !self.hasEnded && guest.isAttached }) {
                then((try? $0.get())?.rawValue ?? end)
            }
        }
    }

    func forget(_ node: NodeId) { readers.removeAll { $0.taker.guest.node == node } }

    func markPresent(_ node: NodeId, in epoch: LeaderEpoch) {}

    /// Gives the topic the retention that a policy asks for, and that of the arguments again when no policy does any more.
    private func followPolicy() {
        guard !isChangingTopic, let topic = host.context.view.image.topics[queue.id]?.name else { return }
        let (own, declared) = (queue.settings, queue.declared)
        let mark = own.ageMax == declared.ageMax && own.bytesMax == declared.bytesMax ? nil : "\(own.ageMax ?? -1) \(own.bytesMax)"
        guard host.context.view.image.configuration(.topic, topic)[StreamLeader.policyKey] != mark else { return }
        let values = [
            (StreamLeader.policyKey, mark), ("retention.ms", "\(own.ageMax ?? -1)"),
            ("retention.bytes", "\(own.bytesMax < .max ? own.bytesMax : -1)"),
        ]
        let request = IncrementalAlterConfigsRequest { request in
            request.resources = [.init { ($0.resourceType, $0.resourceName) = (ConfigurationResource.Kind.topic.rawValue, topic) }]
            request.resources[0].configs = values.map { key, value in
                .init {
                    ($0.name, $0.value, $0.configOperation) = (
                        key, value, (value == nil ? ConfigurationChange.Operation.delete : .set).rawValue
                    )
                }
            }
        }
        isChangingTopic = true
        host.node.sendToController(request, timeout: .seconds(30), on: host.loop) { [self] _ in
            host.after(.seconds(1)) { [self] in
                isChangingTopic = false
                host.leaders.markDue(queue.id)
            }
        }
    }

    func work() {
        followPolicy()
        guard !readers.isEmpty else { return }
        log.watch(above: log.replica.highWatermark.rawValue)
        let end = log.end
        for index in readers.indices { readers[index].next = serve(readers[index].taker, from: readers[index].next, upTo: end) }
        log.rest()
    }

    /// Returns the offset that the consumer gets next.
    private func serve(_ taker: Taker, from first: Int64, upTo end: Int64) -> Int64 {
        var next = max(first, log.start)
        for _ in 0..<StreamLeader.offsetsPerTurn {
            guard next < end, host.leaders.hasRoom(taker, in: queue.id) else { return next }
            switch log.message(at: next) {
            case .later: return next
            case .none: break
            case .found(let entry):
                queue.traffic(at: host.loop.now).delivered.add(1, at: host.loop.now)
                host.leaders.deliver(entry, to: taker)
            }
            next += 1
        }
        host.leaders.markDue(queue.id)
        return next
    }

    func close() { log.close() }
}
