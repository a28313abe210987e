// A run of `martlet work`. The event loop talks to the brokers, a thread for each running program waits for its end, and the main
// thread decides what happens next.
//
// Rule: a record is accepted only when its program has ended with 0, or when it was written to standard output. Whatever ends the
// worker, all other records go to other workers.

import AdminClient
import Basics
import Bytes
import Client
package import CommandKit
import Environment
import Reactor
import Records
import WireProtocol

package final class WorkJob {
    enum Event: Sendable {
        case consumer(ShareConsumer.Event)
        /// The program of the job with this number has ended.
        case ended(Int, ChildProcess.Ending)
        /// The program of the job with this number has run for the whole time limit.
        case overdue(Int)
        /// The program of the job with this number was asked to end some time ago.
        case unresponsive(Int)
        /// The time of `--idle` may have passed without a record.
        case idle
        case stop
    }

    /// A record that waits for its program, or whose program runs.
    private struct Job {
        var item: AcquiredRecords.Item
        var source: AcquiredRecords
        var program: ChildProcess?
        var isOverdue = false
    }

    /// The time that a program has to end after SIGTERM. Its record stays locked meanwhile.
    private static let endMax = Duration.seconds(5)

    private let arguments: Arguments
    private let session: Session
    private let settings: ShareConsumerSettings
    private let command: String?
    private let parallel: Int
    private let count: Int?
    private let timeLimit: Duration
    private let idleTime: Duration?
    private let printer: RecordPrinter
    private let events = WaitingQueue<Event, Never>()
    private var consumer: Confined<ShareConsumer>?
    private var waiting: [Job] = []
    private var running: [Int: Job] = [:]
    private var lastJobNumber = 0
    private var tally = WorkTally()
    private var isStopping = false
    private var idle: IdleWatch?
    /// Whether somebody was told what becomes of rejected records.
    private var hasWarnedOfDrops = false
    /// Why the worker ends early.
    private var failure: Failure?

    /// With `queue` the job takes `count` records of that topic, and ends if they do not come.
    package init(_ arguments: Arguments, queue: (topic: String, count: Int)? = nil) throws {
        self.arguments = arguments
        idleTime = try arguments.duration("--idle") ?? (queue == nil ? nil : .seconds(5))
        command = arguments.value("--exec")
        parallel = try arguments.int("--parallel", in: 1...1000) ?? 1
        count = try queue?.count ?? arguments.int("-n", in: 1...Int.max)
        timeLimit = try arguments.duration("--time-limit") ?? .seconds(3600)
        printer = RecordPrinter(try arguments.recordFormat(), isJson: try arguments.wantsJson())
        let topics = try queue.map { [$0.topic] } ?? arguments.names(or: "-t")
        let isQueue = queue != nil || (topics.count == 1 && topics[0].hasPrefix(QueueReport.prefix))
        guard let group = arguments.value("-g") ?? (isQueue ? topics[0] : nil), !group.isEmpty else {
            throw UsageError(
                description: "-g is missing: the name of the share group. Only a queue, such as queue.jobs, has its own")
        }
        var settings = ShareConsumerSettings(group: group, topics: topics)
        if command != nil {
            // No record waits behind a program while another worker is free.
            settings.recordsMax = min(parallel, count ?? parallel)
            settings.isExact = true
            settings.fetchesEagerly = true
            settings.holdMax = timeLimit + WorkJob.endMax + .seconds(5)
        } else if let count {
            settings.recordsMax = min(settings.recordsMax, count)
            settings.isExact = true
        }
        self.settings = settings
        session = try Session(arguments)
    }

    package func run() throws {
        for topic in settings.topics { _ = try session.existingTopic(topic) }
        if arguments.has("--from-beginning") { try beginAtStart() } else { warnOfEarlierRecords() }
        try begin()
        idle = idleTime.map { [events] in IdleWatch($0, on: session.loop) { events.put(.idle) } }
        printer.output.onBrokenPipe = { _ = try? self.close() }
        while !(isStopping && running.isEmpty) {
            for event in events.takeAll() { try handle(event) }
            startPrograms()
            tally.show(running: running.count)
        }
        try close()
        tally.end()
        if command != nil, tally.done > 0 || failure == nil { session.printDiagnostic("martlet work: \(tally)") }
        if let failure { throw failure }
    }

    /// The values of the group's settings; none if this user must not see them.
    private lazy var groupSettings: [String: String] = {
        let group = settings.group
        let entries: [ConfigEntry]? = try? session.admin { $0.describeConfigs(.group(group), completion: $1) }
        return Dictionary((entries ?? []).map { ($0.name, $0.value ?? "") }) { first, _ in first }
    }()

    /// A group that has not read a topic yet passes over what is there.
    private func warnOfEarlierRecords() {
        guard !session.isQuiet, groupSettings["share.auto.offset.reset"] == "latest" else { return }
        for (topic, count) in session.recordsBefore(group: settings.group, of: settings.topics) {
            session.printDiagnostic(
                "martlet work: \(count) \(count == 1 ? "record was" : "records were") in \(topic) before this group, which begins with "
                    + "new ones. A new group takes them with --from-beginning; this one after martlet group reset "
                    + "\(settings.group.shellWord) --to-earliest --execute, while no worker runs")
        }
    }

    private func beginAtStart() throws {
        let group = settings.group
        try session.admin {
            $0.alterConfigs(.group(group), [ConfigChange("share.auto.offset.reset", .set, "earliest")], completion: $1)
        }
    }

    private func begin() throws {
        let events = events
        consumer = session.make { [settings] client in
            let consumer = ShareConsumer(client, settings)
            consumer.onEvent = { events.put(.consumer($0)) }
            consumer.start()
            return consumer
        }
        try session.real.onSignal { _ in events.put(.stop) }
    }

    /// Sends the last acknowledgements and leaves the group.
    private func close() throws {
        guard let consumer else { return }
        self.consumer = nil
        let (loop, timeout) = (session.loop, session.timeout)
        let closed = loop.wait { consumer.value.close(deadline: loop.now + timeout, completion: $0) }
        if case .failure(let error) = closed {
            session.printDiagnostic("martlet work: \(error); other workers may get these records again")
        }
    }

    // MARK: Events

    private func handle(_ event: Event) throws {
        switch event {
        case .consumer(let event): try handle(event)
        case .ended(let id, let ending): finish(id, ending)
        case .overdue(let id):
            running[id]?.isOverdue = true
            terminate(id)
        case .unresponsive(let id): running[id]?.program?.kill()
        case .idle:
            if !running.isEmpty || !waiting.isEmpty { idle?.recordArrived() }
            if idle?.isOver() ?? false { stop() }
        case .stop:
            guard isStopping else {
                if !running.isEmpty { session.printDiagnostic("martlet work: waiting for \(running.count) running commands") }
                return stop()
            }
            for id in running.keys { terminate(id) }
        }
    }

    private func handle(_ event: ShareConsumer.Event) throws {
        switch event {
        case .records(let records): try accept(records)
        case .rejected(let partition, let offsets, let error):
            report(partition, offsets, "\(error); other workers may get the record again")
        case .lost(let partition, let offsets):
            report(partition, offsets, "the lock has ended, so that other workers may have the record")
        case .retrying(let partition, let error): session.printDiagnostic("martlet work: \(partition): \(error); trying again")
        case .failed(let error): stop(Failure(error))
        case .assigned: break
        }
    }

    /// Asks a program to end, and kills it if it does not: it would keep its place for good.
    private func terminate(_ id: Int) {
        running[id]?.program?.terminate()
        let (events, loop) = (events, session.loop)
        loop.post { _ = loop.schedule(at: loop.now + WorkJob.endMax) { events.put(.unresponsive(id)) } }
    }

    private func report(_ partition: TopicPartition, _ offsets: [ClosedRange<Int64>], _ text: String) {
        let names = offsets.map { $0.count == 1 ? "\($0.lowerBound)" : "\($0.lowerBound) to \($0.upperBound)" }
        tally.clear()
        session.printDiagnostic("martlet work: \(partition) offset \(names.joined(separator: ", ")): \(text)")
    }

    /// Begins no more records. Those that wait go to other workers.
    private func stop(_ failure: Failure? = nil) {
        self.failure = self.failure ?? failure
        isStopping = true
        setLimit(0)
        for job in waiting { acknowledge(job.source, job.item.record.offset.rawValue, .release) }
        waiting = []
    }

    private func setLimit(_ limit: Int) {
        let consumer = consumer
        session.loop.post { consumer?.value.setLimit(limit) }
    }

    private func acknowledge(_ records: AcquiredRecords, _ offsets: ClosedRange<Int64>, _ type: AcknowledgementType) {
        let consumer = consumer
        session.loop.post { consumer?.value.acknowledge(records.id, offsets, type) }
    }

    private func acknowledge(_ records: AcquiredRecords, _ offset: Int64, _ type: AcknowledgementType) {
        acknowledge(records, offset...offset, type)
    }

    // MARK: Records

    private func accept(_ records: AcquiredRecords) throws {
        idle?.recordArrived()
        let content = records.read()
        for gap in content.gaps { acknowledge(records, gap, .gap) }
        for damage in content.damage {
            report(records.partition, [damage.offsets], "\(damage.reason); rejected")
            acknowledge(records, damage.offsets, .reject)
        }
        guard !isStopping else {
            for range in records.ranges { acknowledge(records, range.offsets, .release) }
            return
        }
        guard command == nil else {
            return waiting += content.items.map { Job(item: $0, source: records) }
        }
        var printed: [ClosedRange<Int64>] = []
        for item in content.items where tally.accepted < count ?? .max {
            try printer.print(item.record, of: records.partition)
            tally.accepted += 1
            let offset = item.record.offset.rawValue
            if let last = printed.last, last.upperBound + 1 == offset {
                printed[printed.count - 1] = last.lowerBound...offset
            } else {
                printed.append(offset...offset)
            }
        }
        try printer.output.flush()
        endAtCount()
        for offsets in printed { acknowledge(records, offsets, .accept) }
    }

    /// Comes before the acknowledgements: they make room, and a record that is fetched beyond the count would lose a try.
    private func endAtCount() {
        guard let count else { return }
        if tally.done >= count { stop() } else { setLimit(min(settings.recordsMax, count - tally.done)) }
    }

    private func startPrograms() {
        while running.count < parallel, !waiting.isEmpty, let command {
            var job = waiting.removeFirst()
            guard !job.source.lock.isLost else { continue }
            do {
                let program = try ChildProcess(
                    shell: command, variables: RecordVariables.all(job.item, of: job.source.partition),
                    prefix: RecordVariables.prefix,
                    input: printer.input(job.item.record, of: job.source.partition))
                job.program = program
                lastJobNumber += 1
                running[lastJobNumber] = job
                watch(program, lastJobNumber)
            } catch {
                acknowledge(job.source, job.item.record.offset.rawValue, .release)
                stop(Failure("the command cannot be started: \(error)"))
            }
        }
    }

    private func watch(_ program: ChildProcess, _ id: Int) {
        let (events, loop, timeLimit) = (events, session.loop, timeLimit)
        loop.post {
            let timer = loop.schedule(at: loop.now + timeLimit) { events.put(.overdue(id)) }
            _ = Thread(name: "work", stackSize: 256 << 10) {
                events.put(.ended(id, program.wait()))
                loop.post { loop.cancel(timer) }
            }
        }
    }

    private func finish(_ id: Int, _ ending: ChildProcess.Ending) {
        guard let job = running.removeValue(forKey: id) else { return }
        idle?.recordArrived()
        let offset = job.item.record.offset.rawValue
        let type: AcknowledgementType
        switch ending {
        case .exited(0): type = .accept
        case .exited(WorkCommand.rejection): type = .reject
        default: type = .release
        }
        tally.count(type)
        if !isStopping { endAtCount() }
        acknowledge(job.source, offset, type)
        if type != .accept {
            let tries = "delivery \(job.item.deliveryCount)"
            let reason = job.isOverdue ? "ended after the time limit" : ending.text
            report(job.source.partition, [offset...offset], "\(reason), \(type == .reject ? "rejected" : "released") (\(tries))")
        }
        if type == .reject { warnOfDrops() }
        if type == .release { warnOfLastDelivery(job) }
        if case .exited(let code) = ending, code == 126 || code == 127 {
            stop(Failure("the command cannot be run (exit code \(code)); its record was released"))
        }
    }

    /// Without a topic for dead letters, nobody sees a rejected record again.
    private func warnOfDrops() {
        guard !hasWarnedOfDrops else { return }
        hasWarnedOfDrops = true
        guard groupSettings[DeadLetterTopic.nameKey] == "" else { return }
        session.printDiagnostic(
            "group \(settings.group) has no topic for dead letters, so rejected records are dropped; \(letterAdvice)")
    }

    private func warnOfLastDelivery(_ job: Job) {
        guard groupSettings[DeadLetterTopic.nameKey] == "",
            let limit = groupSettings["share.delivery.count.limit"].flatMap({ Int($0) }),
            job.item.deliveryCount >= limit
        else { return }
        let offset = job.item.record.offset.rawValue
        report(
            job.source.partition, [offset...offset],
            "given up after \(job.item.deliveryCount) deliveries, and group \(settings.group) has no topic for dead letters; \(letterAdvice)"
        )
    }

    private var letterAdvice: String {
        "give it one: martlet group set \(settings.group.shellWord) \(DeadLetterTopic.nameKey)=dlq.NAME"
    }
}

extension ChildProcess.Ending {
    fileprivate var text: String {
        switch self {
        case .exited(let code): "exit code \(code)"
        case .killed(let signal): "ended by signal \(signal)"
        }
    }
}
