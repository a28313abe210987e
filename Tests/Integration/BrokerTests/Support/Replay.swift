// Replays one recorded client session against a test broker and compares the responses.

import Broker
import Bytes
import KafkaAdminApi
import KafkaProtocol

struct Replay {
    private let sessionFrames: [Golden.SessionFrame]
    private var fixture: ReplayFixture
    private var peer: Peer
    private var isStandalone: Bool { sessionFrames.first?.session == 0 }

    init(_ sessionFrames: [Golden.SessionFrame], _ fixture: ReplayFixture) throws {
        self.sessionFrames = sessionFrames
        self.fixture = fixture
        peer = try Peer(port: fixture.broker.clientPort)
    }

    mutating func run(_ summary: inout ReplaySummary) throws {
        summary.sessions += 1
        var exchanges: [RecordedExchange] = []
        for requestFrame in sessionFrames where requestFrame.direction == "req" {
            guard ProtocolSupport.served[requestFrame.apiKey]?.contains(requestFrame.version) ?? false else {
                summary.skip(isStandalone ? "not served" : requestFrame.name)
                continue
            }
            let responseFrame = sessionFrames.first { $0.direction == "res" && $0.exchange == requestFrame.exchange }
            guard let responseFrame, let exchange = try RecordedExchange(requestFrame, responseFrame) else {
                summary.skip("without an answer")
                continue
            }
            exchanges.append(exchange)
        }
        guard !exchanges.isEmpty else { return }
        do {
            try prepare(exchanges)
        } catch {
            return summary.fail(exchanges[0].requestFrame, "cannot be prepared: \(error)")
        }
        // An admin tool's session refers to groups that other clients created, so create them first.
        let isAdminSession =
            !isStandalone && !exchanges.contains { $0.key == .joinGroup || $0.key == .consumerGroupHeartbeat }
        for exchange in exchanges {
            if isAdminSession, RecordedExchange.groupApis.contains(exchange.key) {
                try fixture.prepareGroupState(for: exchange)
            }
            try replay(exchange, &summary)
        }
    }

    private mutating func prepare(_ exchanges: [RecordedExchange]) throws {
        try fixture.prepare(exchanges)
        if isStandalone, RecordedExchange.groupApis.contains(exchanges[0].key) {
            try fixture.makeGroups(for: exchanges[0])
        } else if isStandalone {
            try fixture.makeTransaction(for: exchanges[0])
            try fixture.makeState(for: exchanges[0], connection: peer)
        } else {
            try fixture.makeProducers(exchanges)
            for exchange in exchanges where exchange.key == .describeClientQuotas {
                try fixture.makeQuotas(try exchange.response(DescribeClientQuotasResponse.self).entries ?? [])
            }
            try fixture.peer.findCoordinator("none")
            _ = try fixture.peer.describeGroup("none")
            if !exchanges.contains(where: { $0.key == .addOffsetsToTxn }) {
                for exchange in exchanges where exchange.key == .txnOffsetCommit {
                    try fixture.openTransaction(for: exchange)
                }
            }
        }
    }

    private mutating func replay(_ exchange: RecordedExchange, _ summary: inout ReplaySummary) throws {
        peer.send(try fixture.rewriter.request(exchange))
        guard case .frame(let frame) = peer.receive() else {
            summary.fail(exchange.requestFrame, "no answer")
            peer = try Peer(port: fixture.broker.clientPort)
            return
        }
        try fixture.rewriter.learn(exchange.requestFrame, recorded: exchange.responseFrame, actual: frame)
        if exchange.key == .initProducerId { try fixture.rewriter.learnProducer(exchange, actual: frame) }
        let actual = try readResponse(frame, exchange.key, exchange.requestFrame.version)
        guard actual.id == exchange.requestFrame.correlationId else {
            return summary.fail(exchange.requestFrame, "an answer to something else")
        }
        summary.compare(
            exchange, actual.fields, AllowedDifference.common + (isStandalone ? AllowedDifference.standalone : []))
    }
}
