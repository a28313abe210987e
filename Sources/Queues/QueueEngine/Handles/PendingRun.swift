// A run of published messages that waits in a `QueueAppender`.

struct PendingRun {
    /// The indices are those of the whole published run, also after a split.
    let messages: ArraySlice<Message>
    let isBestEffort: Bool
    let memoryBytes: Int
    private let completion: (RunOutcome) -> Void

    init(_ messages: ArraySlice<Message>, isBestEffort: Bool, completion: @escaping (RunOutcome) -> Void) {
        self.messages = messages
        self.isBestEffort = isBestEffort
        memoryBytes = messages.reduce(0) { $0 + $1.memoryBytes }
        self.completion = completion
    }

    var recordBytes: Int { messages.reduce(0) { $0 + $1.recordBytes } }

    func complete(_ outcome: PublishOutcome) { completion(RunOutcome(outcome, for: messages.indices)) }

    /// Splits the run into runs of one, for messages that need different treatment. It completes with the last of them.
    func split() -> [PendingRun] {
        guard messages.count > 1 else { return [self] }
        var remaining = messages.count
        var combined = RunOutcome.stored
        let finish = { [completion] (outcome: RunOutcome) in
            remaining -= 1
            combined.merge(outcome)
            if remaining == 0 { completion(combined) }
        }
        return messages.indices.map { PendingRun(messages[$0...$0], isBestEffort: isBestEffort, completion: finish) }
    }
}
