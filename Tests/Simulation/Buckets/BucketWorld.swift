// One partition on three whole brokers that keep hardly anything on their disks, and a bucket that fails in all ways. Leaders are killed, lose
// the power or their disks, and are cut off; records are deleted; a follower that lags is elected uncleanly. `BucketOracle` says what must be true.

import Basics
import Environment
import Log
import Replication
import WireProtocol

package final class BucketWorld {
    static let topic = "tiered"

    private let cluster: QueueCluster
    private let bucket: VirtualBucket
    private let oracle: BucketOracle
    private let clients: BucketClients

    private var world: World { cluster.world }

    private init(seed: UInt64) {
        cluster = QueueCluster(seed: seed) { node in
            [
                ("remote.log.storage.system.enable", "true"), ("rsm.config.storage.s3.bucket.name", "segments"),
                ("martlet.remote.roll.ms", "6000"), ("martlet.remote.piece.bytes", "400"), ("martlet.remote.cache.bytes", "3000"),
                ("martlet.remote.purge.delay.ms", "2000"), ("remote.log.manager.task.retry.backoff.ms", "100"),
                ("remote.log.manager.task.retry.backoff.max.ms", "1000"), ("replica.lag.time.max.ms", "3000"),
                ("replica.fetch.max.bytes", "500"), ("follower.replication.throttled.rate", "1"),
                ("broker.session.timeout.ms", "4000"),
                ("broker.heartbeat.interval.ms", "1000"),
                ("follower.fetch.last.tiered.offset.enable", "\(seed.isMultiple(of: 3))"),
                // The segments of the replicas end at different offsets.
                ("log.roll.ms", node == "n\(2 + seed % 4)" ? "700" : "4000"),
            ]
        }
        bucket = VirtualBucket(cluster.world)
        oracle = BucketOracle(cluster, bucket)
        clients = BucketClients(cluster, oracle)
        for machine in cluster.brokers { machine.bucket = bucket }
    }

    /// Runs one world of this kind.
    package static func run(seed: UInt64) -> ProduceAndFetch.SimulationOutcome {
        let one = BucketWorld(seed: seed)
        let settings = ["remote.storage.enable": "true", "local.retention.ms": "1", "retention.ms": "-1"]
        if one.cluster.start(), one.cluster.create(topic, settings) {
            one.run()
        } else {
            one.oracle.violate("the cluster has no topic")
        }
        return one.cluster.outcome(one.oracle.violations)
    }

    private func run() {
        bucket.faultRate = [0, 5, 20][world.number(in: 0...2)]
        oracle.watch()
        clients.begin()
        for _ in 0..<4 where oracle.violations.isEmpty {
            world.pass(seconds: 3)
            breakSomething()
            recover()
        }
        if oracle.violations.isEmpty { electLaggard() }
        if oracle.violations.isEmpty { finish() }
    }

    private var leader: Machine { cluster.leader(of: BucketWorld.topic) ?? cluster.brokers[0] }

    private func recover() {
        (bucket.outage, bucket.refusal, clients.acks) = (nil, nil, -1)
        world.pass(seconds: 1)
        let isWhole = world.repeated { cluster.brokers.allSatisfy(\.hasStarted) && cluster.isInSync && oracle.leader != nil }
        if isWhole { oracle.checkHistories() } else { oracle.violate("the replicas are not in sync again") }
    }

    private func breakSomething() {
        let (leader, anybody) = (leader, cluster.brokers[world.number(in: 0...2)])
        switch world.number(in: 0...6) {
        case 0:
            // It goes on leading, and uploads beside its successor.
            clients.acks = 1
            cluster.separate(leader, from: cluster.machines, for: 9_000_000_000)
            world.pass(seconds: 10)
        case 1:
            cluster.separate(leader, from: cluster.brokers, for: 2_000_000_000)
            deleteRecords()
            world.pass(seconds: 2)
        case 2:
            if world.chance(50) { bucket.outage = .unreachable } else { bucket.refusal = world.chance(50) ? .full : .denied }
            world.pass(seconds: 6)
            // Its successor wants to upload the same records.
            leader.stop()
            leader.start()
            world.pass(seconds: 2)
        case 3:
            if world.chance(50) { bucket.outage = .unreachable }
            anybody.kill(power: true)
            anybody.disk.erase()
            world.pass(seconds: 5)
            anybody.start()
            if !world.repeated({ anybody.hasStarted && cluster.isInSync }) { oracle.violate("a new replica does not join") }
        case let fault:
            let victim = fault == 4 ? anybody : leader
            victim.kill(power: world.chance(50))
            world.pass(seconds: 5)
            victim.start()
        }
    }

    private func deleteRecords(below end: Offset? = nil) {
        guard let replica = oracle.leader, case let (start, end) = (replica.log.startOffset, end ?? replica.highWatermark),
            start < end
        else {
            return
        }
        // The last records are not uploaded yet.
        let count = Int(end - start)
        let offset = end + Int64(-world.number(in: 0...(world.chance(70) ? min(count - 1, 5) : count - 1)))
        oracle.deletedEnd = max(oracle.deletedEnd, offset)
        let request = DeleteRecordsRequest {
            $0.topics = [.init { ($0.name, $0.partitions) = (BucketWorld.topic, [.init { $0.offset = offset.rawValue }]) }]
        }
        _ = cluster.ask(request, version: 1, at: leader)
    }

    /// A follower falls behind, and learns only what is uploaded. Then the two others die, and it leads with less than the bucket has.
    private func electLaggard() {
        let former = leader
        let others = cluster.brokers.filter { $0 !== former }
        let throttled = "follower.replication.throttled.replicas"
        guard world.repeated({ cluster.configure(BucketWorld.topic, "unclean.leader.election.enable", "true") }),
            world.repeated({ cluster.configure(BucketWorld.topic, throttled, "0:\(others[0].name.dropFirst())") })
        else { return oracle.violate("a topic cannot be configured") }
        (bucket.outage, clients.acks) = (.unreachable, 1)
        world.pass(seconds: 3)
        cluster.separate(others[0], from: cluster.brokers, for: 6_000_000_000)
        world.pass(seconds: 7)
        if world.chance(40) { deleteRecords(below: BucketOracle.replica(on: others[0])?.highWatermark) }
        (bucket.outage, clients.isProducing) = (nil, false)
        world.pass(seconds: 8)
        clients.isReading = false
        for machine in [others[1], former] { machine.kill(power: false) }
        guard world.repeated({ leader === others[0] && oracle.leader != nil }), let replica = oracle.leader else {
            return oracle.violate("the follower that lags does not lead")
        }
        oracle.acceptLoss(by: replica)
        // It writes beyond the ends of the others, and keeps that on its disk.
        (bucket.refusal, clients.acks, clients.isProducing) = (.denied, 1, true)
        world.pass(seconds: 14)
        for machine in [former, others[1]] { machine.start() }
        _ = world.repeated { cluster.configure(BucketWorld.topic, throttled, "") }
        _ = world.repeated { cluster.isInSync }
        clients.isReading = true
        recover()
    }

    private func finish() {
        (bucket.faultRate, clients.isProducing) = (0, false)
        world.pass(seconds: 3)
        let isTidy = world.repeated {
            guard let log = oracle.leader?.log else { return false }
            return oracle.uploadedEnd(from: log.startOffset) >= log.endOffset && log.localStartOffset == log.endOffset
        }
        if !isTidy { oracle.violate("the uploads do not catch up, or the leader keeps its copies") }
        let passes = clients.passCount
        if !world.repeated({ clients.passCount > passes + 1 }) { oracle.violate("the reader does not reach the end") }
        // Late requests have arrived by now, and the next leader lists what they have written.
        world.pass(seconds: 15)
        let last = leader
        last.stop()
        last.start()
        recover()
        if !world.repeated({ oracle.objects.allSatisfy { $0.end > oracle.leader?.log.startOffset ?? .zero } }) {
            oracle.violate("objects below the log start offset stay")
        }
        _ = cluster.ask(DeleteTopicsRequest { ($0.topicNames, $0.timeoutMs) = ([BucketWorld.topic], 10_000) }, version: 4, at: last)
        clients.isReading = false
        let clusterObjects = ["/owner", "/cluster/", "/writers/"]
        let isPurged = world.repeated { bucket.objects.keys.allSatisfy { key in clusterObjects.contains { key.contains($0) } } }
        if !isPurged { oracle.violate("the objects of the deleted topic stay") }
    }
}
