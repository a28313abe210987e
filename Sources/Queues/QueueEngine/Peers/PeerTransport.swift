// Delivers AMQP peer messages (between clients' brokers and queue leaders) to other brokers, in order and without
// duplicates. Each peer has one request in flight, and unacknowledged messages are resent.
//
// Each pair of brokers shares a generation, within which each numbers its messages from 0. A generation ends when
// either broker is fenced, restarts, or cannot reach the other for 30 seconds. Messages in transit are then dropped,
// and both discard their state about each other. Each event loop learns of this reset in order with the peer's messages,
// and what it has sent before then is dropped.
//
//     request   sender | generation | sequence number of the first message | messages
//     receipt   generation | next sequence number that the receiver expects
//
// Owner: the primary loop.

import Basics
import Bytes
import ClusterImage
import DataPath
import Environment
import MetadataService
import Peers
import ReplicaManagement

final class PeerTransport {
    /// Messages are added to a request until it reaches this size.
    private static let targetRequestBytes = 1 << 20
    static let peerTimeout = Duration.seconds(30)
    /// Direct replies, which are best-effort, are dropped while the outbox has this many messages.
    private static let maxOutboxCount = 10_000

    private final class Peer {
        let id: NodeId
        var generation: Int64 = 0
        /// Unacknowledged messages. The first has sequence number `acknowledgedCount`.
        var outbox: Deque<PeerMessage> = []
        var acknowledgedCount: Int64 = 0
        var receivedCount: Int64 = 0
        /// The peer may not know that the former generation has ended.
        var mustAnnounceGeneration = false
        /// A request is in flight or waiting to be retried.
        var isBusy = false
        var failingSince: Instant?
        var isUnfenced = true
        /// The number of generations that have ended.
        var resetCount = 0

        init(_ id: NodeId) { self.id = id }
    }

    private unowned let engine: LoopEngine
    private var peers: [NodeId: Peer] = [:]

    init(_ engine: LoopEngine) { self.engine = engine }

    private var image: ClusterImage { engine.context.view.image }
    private func canSend(_ id: NodeId) -> Bool { engine.peers.canSend(id) }

    /// `resetCount` is how many resets of this peer the sending loop has handled.
    func send(_ message: PeerMessage, to id: NodeId, resetCount: Int, fromLoop loop: Int) {
        guard resetCount == peers[id]?.resetCount ?? 0 else { return }
        // The sender's metadata was older.
        guard canSend(id) else {
            return engine.run(on: loop) { $0.resetPeer(id, resetCount: resetCount, loss: .fenced) }
        }
        let peer = peer(id)
        if case .directReply = message, peer.outbox.count >= PeerTransport.maxOutboxCount { return }
        peer.outbox.append(contentsOf: message.singles)
        engine.wake()
    }

    // MARK: Generations

    /// The initial generation for the current incarnations of both brokers. It increases with each restart, because a
    /// restarted broker gets a higher epoch than any assigned before. The low 20 bits count the resets in between.
    private func firstGeneration(with id: NodeId) -> Int64 {
        max(engine.node.brokerEpoch, image.brokers[id]?.epoch ?? 0, 0) << 20
    }

    private func peer(_ id: NodeId) -> Peer {
        if let existing = peers[id] { return existing }
        let created = Peer(id)
        created.generation = firstGeneration(with: id)
        peers[id] = created
        return created
    }

    private func begin(_ generation: Int64, with peer: Peer) {
        assert(generation > peer.generation, "the generation must increase")
        peer.generation = generation
        peer.outbox = []
        peer.acknowledgedCount = 0
        peer.receivedCount = 0
        peer.mustAnnounceGeneration = true
        peer.failingSince = nil
        peer.resetCount += 1
        let loss: WorkQueue.BrokerLoss =
            !canSend(peer.id) ? .fenced : generation > firstGeneration(with: peer.id) ? .unreachable : .restarted
        engine.runOnAllLoops { [id = peer.id, count = peer.resetCount] in
            $0.resetPeer(id, resetCount: count, loss: loss)
        }
        // Definition changes must not wait for an unreachable broker.
        engine.after(.zero) { [self] in
            if !canSend(peer.id) { engine.committer.markCaughtUp(peer.id, offset: Offset(.max)) }
        }
    }

    func updateView() {
        for (id, peer) in peers.sorted(by: { $0.key < $1.key }) {
            let first = firstGeneration(with: id)
            let wasUnfenced = exchange(&peer.isUnfenced, with: canSend(id))
            if first > peer.generation || (wasUnfenced && !peer.isUnfenced) {
                begin(max(first, peer.generation + 1), with: peer)
            }
            // A peer that returns from fencing keeps waiting on its dropped attachments until it learns of the reset.
            if peer.isUnfenced, peer.mustAnnounceGeneration { engine.wake() }
        }
    }

    // MARK: Sending

    func flush() {
        let due = peers.values.filter {
            !$0.isBusy && $0.isUnfenced && (!$0.outbox.isEmpty || $0.mustAnnounceGeneration)
        }
        for peer in due.sorted(by: { $0.id < $1.id }) { post(to: peer) }
    }

    private func post(to peer: Peer) {
        var writer = ByteWriter(capacity: 4096)
        writer.put(Int64(engine.nodeId.rawValue), peer.generation, peer.acknowledgedCount)
        let withArrival = image.brokers[peer.id]?.supports(.amqpSelectors) ?? false
        for message in peer.outbox {
            guard writer.count < PeerTransport.targetRequestBytes else { break }
            writer.put(message, withArrival: withArrival)
        }
        peer.isBusy = true
        let generation = peer.generation
        let start = engine.loop.now
        engine.context.peers.sendAmqpMessages(writer.finishSlice(), to: peer.id, timeout: .seconds(10)) {
            [self, engine] response in
            guard !engine.isClosed else { return }
            var receipt = PeerMessageReader(response ?? .empty)
            guard let peerGeneration = try? receipt.number(), let count = try? receipt.number() else {
                return retry(peer, since: start)
            }
            peer.isBusy = false
            peer.failingSince = nil
            if peerGeneration > peer.generation {
                begin(peerGeneration, with: peer)
            } else if peerGeneration == peer.generation, peerGeneration == generation, count >= peer.acknowledgedCount {
                peer.outbox.removeFirst(Int(count - peer.acknowledgedCount))
                peer.acknowledgedCount = count
                peer.mustAnnounceGeneration = false
            }
            engine.wake()
        }
    }

    private func retry(_ peer: Peer, since start: Instant) {
        let since = peer.failingSince ?? start
        peer.failingSince = since
        if engine.loop.now - since >= PeerTransport.peerTimeout {
            engine.logger.warning(
                "connection",
                message:
                    "a broker is not responding to AMQP peer messages: its unacked messages will be redelivered",
                fields: [("broker", "\(peer.id)")], atMostEvery: .seconds(60))
            begin(peer.generation + 1, with: peer)
        }
        engine.after(min(max(engine.loop.now - since, .milliseconds(10)), .milliseconds(500))) { peer.isBusy = false }
    }

    // MARK: Receiving

    /// Handles a peer's request and returns the receipt. A sequence gap starts a new generation. Returns empty bytes
    /// for a malformed request, and for a fenced sender, because its failure would go undetected.
    func receive(_ payload: ByteSlice) -> ByteSlice {
        var reader = PeerMessageReader(payload)
        var messages: [PeerMessage] = []
        guard let sender = try? NodeId(Int32(clamping: reader.count())), let generation = try? reader.number(),
            generation < .max / 2,
            let first = try? reader.number(), first >= 0, sender != engine.nodeId, canSend(sender)
        else { return .empty }
        while !reader.isAtEnd {
            guard let message = try? reader.peerMessage() else { return .empty }
            messages.append(message)
        }
        let peer = peer(sender)
        if generation > peer.generation { begin(generation, with: peer) }
        if generation == peer.generation, first > peer.receivedCount { begin(generation + 1, with: peer) }
        if generation == peer.generation {
            let fresh = messages.dropFirst(Int(peer.receivedCount - first))
            peer.receivedCount += Int64(fresh.count)
            for message in PeerMessage.joiningRuns(fresh) {
                engine.mailbox.send(.fromPeer(message, sender), to: engine.loopIndex(for: message))
            }
        }
        engine.wake()
        var receipt = ByteWriter(capacity: 20)
        receipt.put(peer.generation, peer.receivedCount)
        return receipt.finishSlice()
    }
}
