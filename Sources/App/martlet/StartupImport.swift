// Imports `StartupDefinitions` once the node has joined its cluster, through the same API as `martlet amqp import`.
// Every broker imports independently; the import is idempotent and deletes nothing.
//
// Unsupported, invalid and conflicting definitions are logged and skipped. A batch that fails is retried until it
// succeeds, while the health probes report the cause and Kafka clients are served. If the cluster has imported the same
// content before, a failure only ends the import, so that a full disk cannot keep consumers out after a restart.
//
// Owner: loop 0.

import Basics
import Broker
import Bytes
import ClusterImage
import Commands
import Configuration
import Environment
import MetadataService
import QueueEngine
import QueueManagement

final class StartupImport {
    private static let retryDelay = Duration.seconds(1)
    private static let brokerPollInterval = Duration.milliseconds(100)
    /// The default replication factor of queues in a large enough cluster.
    private static let preferredBrokerCount = 3
    /// How long to wait for more brokers if the configuration does not tell how many there will be.
    private static let brokerGracePeriod = Duration.seconds(15)

    private let broker: Broker
    private let node: NodeConfiguration
    private let loop: any EventLoop
    private let logger: Logger
    private let completion: (StartFailure?) -> Void
    private let path: String
    private let hash: String
    /// The hash of the cluster's last startup import.
    private let previousHash: String?
    private var remaining: ArraySlice<StartupDefinitions.Batch>
    /// The number of definitions by import action.
    private var counts: [String: Int] = [:]

    init(
        _ definitions: StartupDefinitions, broker: Broker, node: NodeConfiguration, loop: any EventLoop, logger: Logger,
        completion: @escaping (StartFailure?) -> Void
    ) {
        self.broker = broker
        self.node = node
        self.loop = loop
        self.logger = logger
        self.completion = completion
        path = definitions.path
        remaining = definitions.batches[...]
        let digest = remaining.reduce(0) { stableHash($1.body.array + $1.target.utf8, seed: $0) }
        hash = String(digest, radix: 16)
        previousHash = broker.image.amqpDefinition(StoredDefinitions.startupHashKey)
    }

    func start() {
        if previousHash == hash, node[BrokerKeys.amqpDefinitionsSkipIfUnchanged] {
            logger.info("broker", message: "the AMQP definitions are unchanged", fields: [("path", path)])
            return openListeners()
        }
        guard previousHash == nil, remaining.contains(where: { $0.list == "queues" }) else { return sendBatch() }
        awaitBrokers(graceEnd: loop.now + StartupImport.brokerGracePeriod)
    }

    /// A queue is replicated on the brokers that are registered when it is created. Without this wait, the first node
    /// of a new cluster would create every queue with one replica.
    private func awaitBrokers(graceEnd: Instant) {
        let setting = BrokerKeys.amqpDefinitionsMinBrokers
        var needed = node[setting]
        if needed == 0, node.isController, node.configuredVoters.count > 1 {
            needed = min(node.configuredVoters.count, StartupImport.preferredBrokerCount)
        } else if needed == 0, node.hasQuorumPeers, loop.now < graceEnd {
            needed = StartupImport.preferredBrokerCount
        }
        let count = broker.image.brokers.values.count(where: \.supportsQueues)
        guard count < needed else { return sendBatch() }
        let reason = "\(count) of \(needed) brokers have registered; start the others or lower \(setting.name)"
        retry(after: StartupImport.brokerPollInterval, because: reason) { self.awaitBrokers(graceEnd: graceEnd) }
    }

    private func retry(after delay: Duration, because reason: String, action: @escaping () -> Void) {
        guard !broker.isStopping else { return }
        broker.reportDefinitionsDelay(reason)
        logger.warning(
            "broker", message: "the AMQP definitions cannot be loaded yet; AMQP clients are not served until they are",
            fields: [("reason", reason)], atMostEvery: .seconds(10))
        _ = loop.schedule(at: loop.now + delay, action: action)
    }

    private func sendBatch() {
        guard !broker.isStopping else { return }
        guard let batch = remaining.first else { return finish() }
        let confined = Confined(self, to: loop)
        let request = ManagementRequest(method: "POST", target: batch.target, body: batch.body)
        broker.internalAmqp.manage(request, by: ApiUser(canModify: true)) { response in
            let status = response.status
            let report = (try? JsonReader.read(ByteSlice(response.body))) ?? .null
            confined.confinement.post { confined.value.handle(report, status: status, of: batch) }
        }
    }

    private func handle(_ report: Json, status: Int, of batch: StartupDefinitions.Batch) {
        guard status == 200 else { return fail("\(batch.file): \(report["reason"]?.text ?? "status \(status)")") }
        if let step = report.items.first(where: { $0["action"]?.text == "fail" }) {
            return fail(describe(step, of: batch))
        }
        for step in report.items {
            let action = step["action"]?.text ?? ""
            counts[action, default: 0] += 1
            guard action != "ignore", step["note"]?.text?.isEmpty == false else { continue }
            logger.warning(
                "broker",
                message: action == "skip" ? "skipped an AMQP definition" : "imported an AMQP definition in part",
                fields: [("reason", describe(step, of: batch))], bypassRateLimit: true)
        }
        remaining.removeFirst()
        sendBatch()
    }

    private func describe(_ step: Json, of batch: StartupDefinitions.Batch) -> String {
        let index = Int(step["index"]?.integer ?? -1)
        let line = batch.lines.indices.contains(index) ? batch.lines[index] : nil
        let field = { step[$0]?.text ?? "" }
        return "\(batch.file)\(line.map { ":\($0)" } ?? ""): \(field("list")) '\(field("name"))': \(field("note"))"
    }

    private func fail(_ reason: String) {
        guard previousHash == hash else {
            return retry(after: StartupImport.retryDelay, because: reason, action: sendBatch)
        }
        logger.warning(
            "broker", message: "cannot import the unchanged AMQP definitions again; continuing with the stored ones",
            fields: [("reason", reason)])
        openListeners()
    }

    private func finish() {
        let totals = [("created", "create"), ("changed", "change"), ("kept", "keep"), ("skipped", "skip")]
        logger.info(
            "broker", message: "loaded the AMQP definitions",
            fields: [("path", path)] + totals.map { ($0, "\(counts[$1] ?? 0)") })
        guard previousHash != hash else { return openListeners() }
        let confined = Confined(openListeners, to: loop)
        broker.internalAmqp.storeStartupHash(hash) { confined.confinement.post { confined.value() } }
    }

    private func openListeners() {
        do {
            try broker.finishLoadingDefinitions()
            completion(nil)
        } catch {
            completion(error)
        }
    }
}
