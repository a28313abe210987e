// Passes peer messages to the loop and the component that they are for.

import Basics

extension LoopEngine {
    /// The loop that must dispatch a message from another broker.
    func loopIndex(for message: PeerMessage) -> Int {
        switch message {
        case .call(let id, _, _), .event(let id, _, _), .reattachRequest(let id, _), .reattachResponse(let id, _),
            .handover(let id, _):
            table.queues[id].map(loopIndex(of:)) ?? loopIndex
        case .directReply(_, let address, _): loopIndex(ofReplyAddress: address)
        case .report(let number, _): loopIndex(ofSerial: number)
        case .credit, .catchUp, .caughtUp, .query: loopIndex
        }
    }

    func dispatch(_ peerMessage: PeerMessage, from sender: NodeId) {
        switch peerMessage {
        case .call(let id, let attachmentEpoch, let call):
            leaders.receive(call, for: id, attachmentEpoch: attachmentEpoch, from: sender)
        case .event(let id, let attachmentEpoch, let event):
            let isCurrent = handles[id]?.receive(event, attachmentEpoch: attachmentEpoch) ?? false
            if !isCurrent, case .deliver(_, let client, let run) = event {
                peers.send(.credit(client: client, byteCount: run.memoryBytes), to: sender)
            }
        case .reattachRequest(let id, let epoch):
            handles[id]?.attach(to: (sender, epoch))
            leaders.handOver(id, to: sender, in: epoch)
            peers.send(.reattachResponse(queue: id, epoch), to: sender)
        case .handover(let id, let bounds): leaders.receive(handover: bounds, of: id, from: sender)
        case .reattachResponse(let id, let epoch): leaders.markReattached(sender, at: id, in: epoch)
        case .credit(let client, let count): leaders.receiveCredit(count, to: client, of: sender)
        case .directReply(let host, let address, let message):
            run(on: loopIndex(ofReplyAddress: address)) {
                $0.replyChannel(at: address, in: host)?.deliverDirectReply(message)
            }
        case .catchUp(let offset): committer.catchUp(to: offset, for: sender)
        case .caughtUp(let offset): committer.markCaughtUp(sender, offset: offset)
        case .query(let number, let query):
            report(query) { [self] in peers.send(.report(number: number, $0), to: sender) }
        case .report(let number, let report): clusterQueries.receive(report, number: number, from: sender)
        }
    }

    /// Drops all state shared with `node`. The peer does the same.
    func resetPeer(_ node: NodeId, resetCount: Int, loss: WorkQueue.BrokerLoss) {
        peers.setResetCount(resetCount, of: node)
        leaders.removeBroker(node, loss: loss)
        for (_, handle) in handles.sorted(by: { $0.key < $1.key }) { handle.handlePeerReset(node) }
    }
}
