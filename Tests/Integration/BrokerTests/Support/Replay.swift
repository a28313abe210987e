// Replays a recorded conversation with this broker.

import Broker
import Bytes
import KafkaAdminApi
import KafkaProtocol

struct Replay {
    private let turns: [Golden.Turn]
    private var ground: Groundwork
    private var peer: Peer
    private var isSingle: Bool { turns.first?.session == 0 }

    init(_ turns: [Golden.Turn], _ ground: Groundwork) throws {
        self.turns = turns
        self.ground = ground
        peer = try Peer(port: ground.broker.clientPort)
    }

    mutating func run(_ summary: inout ReplaySummary) throws {
        summary.conversations += 1
        var exchanges: [Exchange] = []
        for turn in turns where turn.direction == "req" {
            guard ProtocolSupport.served[turn.apiKey]?.contains(turn.version) ?? false else {
                summary.leaveOut(isSingle ? "not served" : turn.name)
                continue
            }
            let answer = turns.first { $0.direction == "res" && $0.exchange == turn.exchange }
            guard let answer, let exchange = try Exchange(turn, answer) else {
                summary.leaveOut("without an answer")
                continue
            }
            exchanges.append(exchange)
        }
        guard !exchanges.isEmpty else { return }
        do {
            try prepare(exchanges)
        } catch {
            return summary.fail(exchanges[0].turn, "cannot be prepared: \(error)")
        }
        // The tool describes groups that other clients created.
        let isOfTool = !isSingle && !exchanges.contains { $0.key == .joinGroup || $0.key == .consumerGroupHeartbeat }
        for exchange in exchanges {
            if isOfTool, Exchange.ofGroups.contains(exchange.key) { try ground.bringGroups(for: exchange) }
            try hold(exchange, &summary)
        }
    }

    private mutating func prepare(_ exchanges: [Exchange]) throws {
        try ground.prepare(exchanges)
        if isSingle, Exchange.ofGroups.contains(exchanges[0].key) {
            try ground.makeGroups(for: exchanges[0])
        } else if isSingle {
            try ground.makeTransaction(for: exchanges[0])
            try ground.makeState(for: exchanges[0], asking: peer)
        } else {
            try ground.makeProducers(exchanges)
            for exchange in exchanges where exchange.key == .describeClientQuotas {
                try ground.makeQuotas(try exchange.response(DescribeClientQuotasResponse.self).entries ?? [])
            }
            try ground.peer.findCoordinator("none")
            _ = try ground.peer.describeGroup("none")
            if !exchanges.contains(where: { $0.key == .addOffsetsToTxn }) {
                for exchange in exchanges where exchange.key == .txnOffsetCommit {
                    try ground.openTransaction(for: exchange)
                }
            }
        }
    }

    private mutating func hold(_ exchange: Exchange, _ summary: inout ReplaySummary) throws {
        peer.send(try ground.rewriting.request(exchange))
        guard case .frame(let frame) = peer.receive() else {
            summary.fail(exchange.turn, "no answer")
            peer = try Peer(port: ground.broker.clientPort)
            return
        }
        try ground.rewriting.learn(exchange.turn, there: exchange.answer, here: frame)
        if exchange.key == .initProducerId { try ground.rewriting.learnProducer(exchange, here: frame) }
        let here = try readResponse(frame, exchange.key, exchange.turn.version)
        guard here.id == exchange.turn.correlationId else {
            return summary.fail(exchange.turn, "an answer to something else")
        }
        summary.take(exchange, here.fields, Reason.known + (isSingle ? Reason.ofSingles : []))
    }
}
