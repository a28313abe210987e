// The oracle of `CombinedScenario` and `CommitFaults`. Every message has a unique name and ends in a queue.
//
// 1. A confirmed message is delivered.
// 2. A message of an aborted transaction is never delivered.
// 3. A message reaches an AMQP or JMS consumer without the redelivered flag at most once, unless a JMS client has sent
//    it again. This also finds duplicates from retries, from delay logs and from failed deduplication.
// 4. Every delivered message was sent.
// 5. An AMQP or JMS commit has taken effect once it is reported as successful, or one of its outputs is delivered. All
//    of its outputs are then delivered, and no other commit that takes effect shares an input with it.
// 6. An input counts as delivered only when its commit has taken effect, so any other commit must leave it in its queue.
//
// A fault that is allowed to lose data excuses the messages that were sent before it, and no later one.

final class MessageLedger {
    struct Commit {
        fileprivate let name: String
        fileprivate let inputs: [String]
        fileprivate let outputs: [String]
    }

    private let simulator: Simulator
    private(set) var violations: [String] = []
    private var queues: [String: String] = [:]
    private var undelivered: Set<String> = []
    private var delivered: Set<String> = []
    private var deliveredAsNew: Set<String> = []
    private var aborted: Set<String> = []
    private var excused: Set<String> = []
    private var repeated: Set<String> = []
    private var commitsByOutput: [String: Commit] = [:]
    /// The commit or consumer that has removed each input from its queue.
    private var consumers: [String: String] = [:]
    private(set) var commitCount = 0
    /// When each sender last got a confirm.
    private(set) var lastConfirms: [String: Int64] = [:]

    init(_ simulator: Simulator) { self.simulator = simulator }

    var missing: [String] { undelivered.subtracting(excused).sorted() }

    func recordViolation(_ text: String) {
        simulator.addTrace("VIOLATION \(text)")
        if violations.count < 3 { violations.append(text) }
    }

    /// Returns the name of a new message.
    func send(from sender: String, to queue: String) -> String {
        let name = "\(sender)/\(queue)/\(queues.count)"
        queues[name] = queue
        lastConfirms[sender] = lastConfirms[sender] ?? 0
        return name
    }

    func confirm(_ name: String) {
        simulator.addTrace("confirmed \(name)")
        lastConfirms[String(name.prefix { $0 != "/" })]? = simulator.now
        if !delivered.contains(name) { undelivered.insert(name) }
    }

    func abort(_ name: String) {
        aborted.insert(name)
        if delivered.contains(name), !excused.contains(name) {
            recordViolation("\(name) was delivered before its transaction was aborted")
        }
    }

    func allowDuplicates(of name: String) { repeated.insert(name) }

    func deliver(_ name: String, isNew: Bool) {
        checkDelivery(of: name, isNew: isNew)
        markDelivered(name)
    }

    private func markDelivered(_ name: String) {
        delivered.insert(name)
        undelivered.remove(name)
    }

    /// Like `deliver`, for a transaction's input, which still has to be consumed.
    func checkDelivery(of name: String, isNew: Bool) {
        simulator.addTrace("delivered \(name)")
        if queues[name] == nil { recordViolation("'\(name)' is delivered, but was never sent") }
        if let commit = commitsByOutput[name] { recordEffect(of: commit) }
        guard !excused.contains(name) else { return }
        if aborted.contains(name) { recordViolation("\(name) is delivered, although its transaction was aborted") }
        if isNew, !repeated.contains(name), !deliveredAsNew.insert(name).inserted {
            recordViolation("\(name) is delivered twice without the redelivered flag")
        }
    }

    func excuseMessages(in affected: [String]) { excused.formUnion(queues.filter { affected.contains($0.value) }.keys) }

    // MARK: AMQP and JMS commits

    /// Call before the commit is sent. Its outcome is in doubt until `confirm` or `rollBack`.
    func beginCommit(inputs: [String], outputs: [String]) -> Commit {
        commitCount += 1
        let commit = Commit(name: "commit \(commitCount)", inputs: inputs, outputs: outputs)
        simulator.addTrace("\(commit.name) turns \(inputs) into \(outputs)")
        for name in outputs {
            if delivered.contains(name) { recordViolation("\(name) is delivered before its commit") }
            commitsByOutput[name] = commit
        }
        return commit
    }

    func confirm(_ commit: Commit) {
        for name in commit.outputs { confirm(name) }
        recordEffect(of: commit)
    }

    func rollBack(_ commit: Commit) {
        simulator.addTrace("\(commit.name) is rolled back")
        for name in commit.outputs { abort(name) }
    }

    func consume(_ inputs: [String], by consumer: String) {
        for name in inputs {
            markDelivered(name)
            let previous = consumers.updateValue(consumer, forKey: name)
            guard let previous, previous != consumer, !excused.contains(name), !repeated.contains(name) else {
                continue
            }
            recordViolation("\(name) is consumed by both \(previous) and \(consumer)")
        }
    }

    private func recordEffect(of commit: Commit) {
        undelivered.formUnion(commit.outputs.filter { !delivered.contains($0) })
        consume(commit.inputs, by: commit.name)
    }
}
