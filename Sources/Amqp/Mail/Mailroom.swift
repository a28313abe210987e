// Brings letters to brokers, this one among them: each once, and those for one broker in their order.
//
// Two brokers share a generation, in which each numbers its letters from 0. It ends when one of them is fenced or starts anew, or does not
// reach the other for 30 seconds. Letters under way are dropped then, and both forget all that they knew of each other.
//
//     mail      sender | generation | number of the first letter | letters
//     receipt   generation | number of the next letter that the receiver expects
//
// Owner: the loop of the queues.

import Basics
import Bytes
import ClusterImage
import Environment
import Metadata
import Operations
import Peers
import Replicas
import WireProtocol

final class Mailroom {
    /// Mail takes further letters while it is shorter.
    private static let mailBytes = 1 << 20
    static let silenceMax = Duration.seconds(30)
    /// Letters that only may be sent, direct replies, are dropped while so many wait.
    private static let waitingMax = 10_000

    private final class Peer {
        let id: NodeId
        var generation: Int64 = 0
        /// Letters that have no receipt. The first has the number `sentCount`.
        var outbox: ArraySlice<Letter> = []
        var sentCount: Int64 = 0
        var receivedCount: Int64 = 0
        /// The peer may not know that the former generation has ended.
        var needsGreeting = false
        /// Mail is in flight, or waits for another attempt.
        var isBusy = false
        var failingSince: Instant?
        var isUnfenced = true

        init(_ id: NodeId) { self.id = id }
    }

    private unowned let host: AmqpHost
    private var peers: [NodeId: Peer] = [:]
    /// Letters for this broker.
    private var inbox: [(letter: Letter, sender: NodeId)] = []

    init(_ host: AmqpHost) { self.host = host }

    private var image: ClusterImage { host.context.view.image }
    var hasLetters: Bool { !inbox.isEmpty }

    /// The other brokers that take mail, in order.
    var others: [NodeId] { image.brokers.keys.filter { $0 != host.nodeId && reaches($0) }.sorted() }

    func reaches(_ id: NodeId) -> Bool { id == host.nodeId || image.brokers[id].map { !$0.isFenced && $0.knowsQueues } ?? false }

    func supportsQueueRecovery(_ id: NodeId) -> Bool { image.brokers[id]?.supports(.queueRecovery) ?? false }

    /// Whether the last generation ended for lack of contact, although the broker was neither fenced nor restarted.
    func isOnlyUnreachable(_ id: NodeId) -> Bool { reaches(id) && peers[id]?.generation ?? 0 > firstGeneration(with: id) }

    func hasRoom(for id: NodeId) -> Bool { peers[id]?.outbox.count ?? 0 < Mailroom.waitingMax }

    /// A letter for a broker that takes no mail is dropped.
    func send(_ letter: Letter, to id: NodeId) {
        host.wake()
        if id == host.nodeId { inbox.append((letter, id)) } else if reaches(id) { peer(id).outbox.append(letter) }
    }

    func takeLetters() -> [(letter: Letter, sender: NodeId)] { exchange(&inbox, with: []) }

    // MARK: Generations

    /// The first generation of the two processes. Each start of a broker has a higher epoch than all before it.
    private func firstGeneration(with id: NodeId) -> Int64 { max(host.node.brokerEpoch, image.brokers[id]?.epoch ?? 0, 0) << 20 }

    private func peer(_ id: NodeId) -> Peer {
        if let known = peers[id] { return known }
        let made = Peer(id)
        (made.generation, peers[id]) = (firstGeneration(with: id), made)
        return made
    }

    private func begin(_ generation: Int64, with peer: Peer) {
        assert(generation > peer.generation, "generations only rise")
        (peer.generation, peer.outbox, peer.sentCount, peer.receivedCount) = (generation, [], 0, 0)
        (peer.needsGreeting, peer.failingSince) = (true, nil)
        inbox.removeAll { $0.sender == peer.id }
        host.forget(peer.id)
    }

    func updateView() {
        for (id, peer) in peers.sorted(by: { $0.key < $1.key }) {
            let (first, wasUnfenced) = (firstGeneration(with: id), exchange(&peer.isUnfenced, with: reaches(id)))
            if first > peer.generation || (wasUnfenced && !peer.isUnfenced) { begin(max(first, peer.generation + 1), with: peer) }
        }
    }

    // MARK: Sending

    func flush() {
        let due = peers.values.filter { !$0.isBusy && $0.isUnfenced && (!$0.outbox.isEmpty || $0.needsGreeting) }
        for peer in due.sorted(by: { $0.id < $1.id }) { post(to: peer) }
    }

    private func post(to peer: Peer) {
        var writer = ByteWriter(capacity: 4096)
        writer.put(Int64(host.nodeId.rawValue), peer.generation, peer.sentCount)
        for letter in peer.outbox {
            guard writer.count < Mailroom.mailBytes else { break }
            writer.put(letter)
        }
        var request = WriteShareGroupStateRequest()
        (request.mail, peer.isBusy) = (writer.finishSlice(), true)
        let (generation, start) = (peer.generation, host.loop.now)
        host.context.peers.ask(peer.id, request, .queues, timeout: .seconds(10)) { [self, host] response in
            guard !host.isClosed else { return }
            var receipt = MailReader(response?.receipt ?? .empty)
            guard let known = try? receipt.number(), let count = try? receipt.number() else { return retry(peer, since: start) }
            (peer.isBusy, peer.failingSince) = (false, nil)
            if known > peer.generation {
                begin(known, with: peer)
            } else if known == peer.generation, known == generation, count >= peer.sentCount {
                peer.outbox = peer.outbox.dropFirst(Int(count - peer.sentCount))
                peer.outbox.forgetRemoved()
                (peer.sentCount, peer.needsGreeting) = (count, false)
            }
            host.wake()
        }
    }

    private func retry(_ peer: Peer, since start: Instant) {
        let since = peer.failingSince ?? start
        peer.failingSince = since
        if host.loop.now - since >= Mailroom.silenceMax {
            host.logger.warning(
                "connection", "a broker takes no mail about AMQP queues: the messages that its channels hold are delivered again",
                [("broker", "\(peer.id)")], atMostEvery: .seconds(60))
            begin(peer.generation + 1, with: peer)
        }
        host.after(min(max(host.loop.now - since, .milliseconds(10)), .milliseconds(500))) { peer.isBusy = false }
    }

    // MARK: Receiving

    /// Returns the receipt. A fenced broker gets none: nobody would learn of its end.
    func receive(_ mail: ByteSlice) -> ByteSlice {
        var (reader, letters) = (MailReader(mail), [Letter]())
        guard let sender = try? NodeId(Int32(clamping: reader.count())), let generation = try? reader.number(),
            generation < .max / 2,
            let first = try? reader.number(), first >= 0, sender != host.nodeId, reaches(sender)
        else { return .empty }
        while !reader.isAtEnd {
            guard let letter = try? reader.letter() else { return .empty }
            letters.append(letter)
        }
        let peer = peer(sender)
        if generation > peer.generation { begin(generation, with: peer) }
        if generation == peer.generation, first > peer.receivedCount { begin(generation + 1, with: peer) }
        if generation == peer.generation {
            let fresh = letters.dropFirst(Int(peer.receivedCount - first))
            inbox += fresh.map { ($0, sender) }
            peer.receivedCount += Int64(fresh.count)
        }
        host.wake()
        var receipt = ByteWriter(capacity: 20)
        receipt.put(peer.generation, peer.receivedCount)
        return receipt.finishSlice()
    }
}
