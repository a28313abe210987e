// Keeps a connection's sends to each topic in order while one of them waits for the topic's creation or for the thread
// pool. Other requests go on meanwhile.
//
// Owner: the connection's event loop.

import Basics

final class SendSequencer {
    /// Calls `done` when the send has taken its place in a partition's order, or has failed.
    typealias Step = (_ done: @escaping () -> Void) -> Void

    /// The topics with a step in progress, and the steps behind it.
    private var waiting: [String: Deque<Step>] = [:]

    func run(for topic: WireTopic, step: @escaping Step) {
        guard waiting[topic.storedName] == nil else { return waiting[topic.storedName, default: []].append(step) }
        run(step, for: topic.storedName)
    }

    private func run(_ first: Step, for topic: String) {
        guard finishesAtOnce(first, for: topic) else { return }
        runWaiting(for: topic)
    }

    private func runWaiting(for topic: String) {
        while let step = waiting[topic]?.popFirst() {
            guard finishesAtOnce(step, for: topic) else { return }
        }
        waiting[topic] = nil
    }

    /// Otherwise the waiting steps run when it finishes.
    private func finishesAtOnce(_ step: Step, for topic: String) -> Bool {
        var isFinished = false
        var hasReturned = false
        step { [self] in
            isFinished = true
            if hasReturned { runWaiting(for: topic) }
        }
        hasReturned = true
        if !isFinished, waiting[topic] == nil { waiting[topic] = [] }
        return isFinished
    }
}
