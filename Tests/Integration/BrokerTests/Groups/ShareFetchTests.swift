// Tests share consumers against a running broker: sessions, deliveries, acknowledgements, disconnects and dead letters.

import Basics
import Bytes
import Environment
import KafkaProtocol
import Reactor
import Records
import Testing

@Suite struct ShareFetchTests {
    @Test func `members share a partition, and released records are redelivered`() throws {
        try withShareGroup { broker, producer, topicId in
            for _ in 0..<3 { _ = try producer.produce(try batch(count: 4), to: "jobs") }
            let ann = try ShareMember(broker, "ann", topicId)
            let bob = try ShareMember(broker, "bob", topicId)
            #expect(try ann.fetch(wait: 10_000, max: 4) == ["0-3 x1"])
            #expect(try bob.fetch(wait: 10_000, max: 2, isExact: true) == ["4-5 x1"])
            #expect(try ann.acknowledge([1, 2, 3, 0], from: 0) == .none)
            // The whole batch is returned, but only the released record is acquired.
            #expect(try bob.fetch(max: 1) == ["1-1 x2"])
            #expect(try bob.fetch() == ["6-11 x1"])
            #expect(try ann.acknowledge([1], from: 4) == .invalidRecordState)
            #expect(try ann.acknowledge([1], from: 100) == .invalidRequest)
        }
    }

    @Test func `a waiting member gets new records and those released by a disconnect`() throws {
        try withShareGroup { broker, producer, topicId in
            let bob = try ShareMember(broker, "bob", topicId)
            var ann: ShareMember? = try ShareMember(broker, "ann", topicId)
            bob.peer.send(bob.request(wait: 60_000), version: 2)
            _ = try producer.produce(try batch(count: 2), to: "jobs")
            #expect(
                ShareMember.acquired(try bob.peer.receiveResponse(to: ShareFetchRequest.self, version: 2)) == ["0-1 x1"]
            )
            _ = try producer.produce(try batch(count: 2), to: "jobs")
            #expect(try ann?.fetch(wait: 10_000) == ["2-3 x1"])
            bob.peer.send(bob.request(wait: 60_000), version: 2)
            ann = nil
            #expect(
                ShareMember.acquired(try bob.peer.receiveResponse(to: ShareFetchRequest.self, version: 2)) == ["2-3 x2"]
            )
        }
    }

    /// Some clients treat 0 as a broker ID and redirect the partition's requests to it.
    @Test func `the current leader is -1 when a response has no leader hint`() throws {
        try withShareGroup { broker, producer, topicId in
            _ = try producer.produce(try batch(count: 1), to: "jobs")
            let ann = try ShareMember(broker, "ann", topicId)
            let fetched = try ann.peer.call(ann.request(wait: 10_000), version: 2).responses[0].partitions[0]
                .currentLeader
            #expect(fetched.leaderId == -1 && fetched.leaderEpoch == -1)
            for offset in [Int64(0), 100] {
                let leader = try ann.sendAcknowledgement([1], from: offset).responses[0].partitions[0].currentLeader
                #expect(leader.leaderId == -1 && leader.leaderEpoch == -1)
            }
        }
    }

    @Test func `out-of-order and inconsistent requests are rejected`() throws {
        try withShareGroup { broker, _, topicId in
            let ann = try ShareMember(broker, "ann", topicId)
            #expect(try ann.acknowledge([1], from: 0) == .invalidShareSessionEpoch)
            #expect(try ann.peer.call(ann.request(), version: 2).errorCode == .shareSessionNotFound)
            ann.epoch = 0
            #expect(try ann.peer.call(ann.request(), version: 2).errorCode == .none)
            ann.epoch = 7
            #expect(try ann.peer.call(ann.request(), version: 2).errorCode == .invalidShareSessionEpoch)
            var renewal = ann.request()
            renewal.isRenewAck = true
            #expect(try ann.peer.call(renewal, version: 2).errorCode == .invalidRequest)
            renewal.groupId = ""
            #expect(try ann.peer.call(renewal, version: 2).errorCode == .invalidRequest)
        }
    }

    @Test func `one group can use all of the broker's share sessions`() throws {
        try withShareGroup(["group.share.max.share.sessions": "2"]) { broker, _, topicId in
            let ann = try ShareMember(broker, "ann", topicId)
            let eve = try ShareMember(broker, "eve", topicId)
            var bob: ShareMember? = try ShareMember(broker, "bob", topicId)
            #expect(try ann.peer.call(ann.request(), version: 2).errorCode == .none)
            #expect(try bob?.fetch() == [])
            #expect(try eve.peer.call(eve.request(), version: 2).errorCode == .shareSessionLimitReached)
            bob = nil
            var code = ErrorCode.shareSessionLimitReached
            while code == .shareSessionLimitReached {
                eve.epoch = 0
                code = try eve.peer.call(eve.request(), version: 2).errorCode
            }
            #expect(code == .none)
        }
    }

    @Test func `a member over the session limit gets its error at shutdown`() throws {
        var refused: Peer?
        try withShareGroup(["group.share.max.share.sessions": "1"]) { broker, _, topicId in
            let ann = try ShareMember(broker, "ann", topicId)
            let eve = try ShareMember(broker, "eve", topicId)
            #expect(try ann.fetch() == [])
            // Send both requests in one write, so the first response proves that the second request has arrived.
            eve.peer.write(
                Peer.bytes(ApiVersionsRequest(), version: 0) + Peer.bytes(eve.request(wait: 30_000), version: 2))
            _ = try eve.peer.receiveResponse(to: ApiVersionsRequest.self, version: 0)
            refused = eve.peer
        }
        #expect(
            try refused?.receiveResponse(to: ShareFetchRequest.self, version: 2).errorCode == .shareSessionLimitReached)
    }

    /// Each extra connection shifts the member to the next event loop, which may or may not own its group.
    @Test(arguments: 0..<3)
    func `a waiting fetch completes at shutdown, whichever event loop owns the group`(others: Int) throws {
        var waiting: Peer?
        try withShareGroup { broker, _, topicId in
            let idle = try (0..<others).map { _ in try Peer(port: broker.port) }
            let ann = try ShareMember(broker, "ann", topicId)
            #expect(try ann.fetch() == [])
            ann.peer.write(
                Peer.bytes(ApiVersionsRequest(), version: 0) + Peer.bytes(ann.request(wait: 60_000), version: 2))
            _ = try ann.peer.receiveResponse(to: ApiVersionsRequest.self, version: 0)
            waiting = ann.peer
            _ = idle
        }
        #expect(try waiting?.receiveResponse(to: ShareFetchRequest.self, version: 2).errorCode == ErrorCode.none)
    }

    @Test func `a fetch returns immediately when minBytes are available`() throws {
        try withShareGroup { broker, producer, topicId in
            for _ in 0..<3 { _ = try producer.produce(try batch(count: 4), to: "jobs") }
            let ann = try ShareMember(broker, "ann", topicId)
            let response = try ann.peer.call(ann.request(wait: 5000, minBytes: 100), version: 2)
            #expect(ShareMember.acquired(response) == ["0-11 x1"])
        }
    }

    @Test func `bytes after a record acquired by another member count toward minBytes`() throws {
        try withShareGroup { broker, producer, topicId in
            let records = try batch(count: 4)
            for _ in 0..<3 { _ = try producer.produce(records, to: "jobs") }
            let ann = try ShareMember(broker, "ann", topicId)
            let bob = try ShareMember(broker, "bob", topicId)
            #expect(try ann.fetch(wait: 10_000, max: 2, isExact: true) == ["0-1 x1"])
            #expect(try ann.acknowledge([2], from: 0) == .none)
            let request = bob.request(wait: 60_000, minBytes: Int32(clamping: 2 * records.count))
            #expect(ShareMember.acquired(try bob.peer.call(request, version: 2)) == ["0-0 x2", "2-11 x1"])
        }
    }

    /// Overwrites the magic byte of the last of three equally sized batches.
    private func corruptThirdBatch(_ broker: TestBroker) throws {
        let file = try RealFileSystem().open(broker.directory + "/jobs-0/00000000000000000000.log", mode: .update)
        try file.write([ByteSlice([7])], at: try file.size() / 3 * 2 + 16)
    }

    @Test func `with key ordering, records before a newly corrupted batch are delivered`() throws {
        try withShareGroup { broker, producer, topicId in
            try producer.configure(32, "workers", "martlet.share.key.order.enable", "true")
            for _ in 0..<3 { _ = try producer.produce(try batch(count: 4, key: nil), to: "jobs") }
            let ann = try ShareMember(broker, "ann", topicId)
            #expect(try ann.fetch(wait: 10_000, max: 4, isExact: true) == ["0-3 x1"])
            try corruptThirdBatch(broker)
            #expect(try ann.fetch(wait: 10_000) == ["4-7 x1"])
        }
    }

    @Test(arguments: [false, true])
    func `a group consumes all records up to a corrupt batch`(isOrdered: Bool) throws {
        try withShareGroup { broker, producer, topicId in
            try producer.configure(32, "workers", "martlet.share.key.order.enable", "\(isOrdered)")
            for _ in 0..<3 { _ = try producer.produce(try batch(count: 4, key: nil), to: "jobs") }
            try corruptThirdBatch(broker)
            let ann = try ShareMember(broker, "ann", topicId)
            #expect(try ann.fetch(wait: 10_000) == ["0-7 x1"])
            for _ in 0..<2 {
                let partition = try ann.peer.call(ann.request(wait: 10_000), version: 2).responses.first?.partitions
                    .first
                #expect(partition?.errorCode == .corruptMessage && partition?.acquiredRecords.isEmpty ?? false)
            }
            #expect(try ann.acknowledge([1, 1, 1, 1, 1, 1, 1, 1], from: 0) == .none)
        }
    }

    // MARK: Dead letters

    /// Runs `body` with a share group that has a dead-letter topic. The topic accepts dead letters only if `isReady`.
    private func withDeadLetters(
        _ settings: [String: String] = [:], isReady: Bool = true, _ body: (TestBroker, Peer, ShareMember) throws -> Void
    ) throws {
        try withShareGroup(settings) { broker, producer, topicId in
            _ = try producer.create("dlq.jobs", isReady ? ["errors.deadletterqueue.group.enable": "true"] : [:])
            #expect(try producer.configure(32, "workers", "errors.deadletterqueue.topic.name", "dlq.jobs") == .none)
            #expect(try producer.configure(32, "workers", "share.partition.max.record.locks", "100") == .none)
            for _ in 0..<4 { _ = try producer.produce(try batch(count: 50), to: "jobs") }
            try body(broker, producer, try ShareMember(broker, "ann", topicId))
        }
    }

    @Test
    func `delivery resumes once a full window of rejected records is dead-lettered`()
        throws
    {
        try withDeadLetters { _, _, ann in
            #expect(try ann.fetch(wait: 60_000) == ["0-99 x1"])
            #expect(try ann.acknowledge([Int8](repeating: 3, count: 100), from: 0) == .none)
            let next = try ann.fetch(wait: 600_000)
            #expect(next.first?.hasPrefix("100-") == true)
        }
    }

    @Test func `with share.version 1, a rejected record is dropped immediately`() throws {
        try withDeadLetters(isReady: false) { _, producer, ann in
            let downgrade = UpdateFeaturesRequest {
                $0.featureUpdates = [
                    UpdateFeaturesRequest.FeatureUpdateKey {
                        $0.feature = "share.version"
                        $0.maxVersionLevel = 1
                        $0.upgradeType = 2
                    }
                ]
            }
            let changed = try producer.call(downgrade, version: 1)
            #expect(changed.errorCode == .none)
            #expect(try ann.fetch(wait: 60_000) == ["0-99 x1"])
            #expect(try ann.acknowledge([Int8](repeating: 3, count: 100), from: 0) == .none)
            #expect(try ann.fetch(wait: 600_000) == ["100-199 x1"])
        }
    }

    @Test func `the dead-letter topic name prefix is enforced on every write`() throws {
        try withDeadLetters { broker, producer, ann in
            #expect(try producer.configure(4, "", "errors.deadletterqueue.topic.name.prefix", "dead.") == .none)
            #expect(try ann.fetch(wait: 60_000) == ["0-99 x1"])
            #expect(try ann.acknowledge([3], from: 0) == .none)
            var lines: [String] = []
            while lines.isEmpty {
                // The message is logged shortly after the response.
                _ = try producer.offset(of: -1, in: "jobs")
                lines = broker.log.containing("cannot write dead letters")
            }
            #expect(lines[0].contains("must begin with dead."), "\(lines)")
            #expect(try producer.records("dlq.jobs", from: 0).isEmpty)
        }
    }

    @Test func `a dead letter copies record content up to the topic's size limit`() throws {
        let limits = ["max.message.bytes": "4000000"]
        try withShareGroup(topic: limits) { broker, producer, topicId in
            try producer.create("dlq.jobs", limits.merging(["errors.deadletterqueue.group.enable": "true"]) { $1 })
            try producer.configure(32, "workers", "errors.deadletterqueue.topic.name", "dlq.jobs")
            try producer.configure(32, "workers", "errors.deadletterqueue.copy.record.enable", "true")
            let sizes = [10, 2_000_000, 20]
            for size in sizes {
                let value = text(String(repeating: "v", count: size))
                let records = try batch(count: 0) {
                    $0.append(timestamp: .init(milliseconds: now()), key: nil, value: value)
                }
                #expect(try producer.produce(records, to: "jobs").errorCode == .none)
            }
            let ann = try ShareMember(broker, "ann", topicId)
            #expect(try ann.fetch(wait: 10_000) == ["0-2 x1"])
            #expect(try ann.acknowledge([3], from: 0) == .none)
            #expect(try ann.acknowledge([3, 3], from: 1) == .none)
            var deadLetterSizes: [Int?] = []
            while deadLetterSizes.count < 3 {
                deadLetterSizes += try producer.records("dlq.jobs", from: Int64(deadLetterSizes.count)).map {
                    $0.value?.count
                }
            }
            #expect(deadLetterSizes == sizes)
        }
    }

    @Test func `the broker logs why a dead-letter topic cannot be created`() throws {
        let settings = ["errors.deadletterqueue.auto.create.topics.enable": "true", "default.replication.factor": "3"]
        try withShareGroup(settings) { broker, producer, topicId in
            try producer.configure(32, "workers", "errors.deadletterqueue.topic.name", "dlq.jobs")
            _ = try producer.produce(try batch(count: 1), to: "jobs")
            let ann = try ShareMember(broker, "ann", topicId)
            #expect(try ann.fetch(wait: 10_000) == ["0-0 x1"])
            #expect(try ann.acknowledge([3], from: 0) == .none)
            var lines: [String] = []
            while lines.isEmpty {
                // The message is logged shortly after the response.
                _ = try producer.offset(of: -1, in: "jobs")
                lines = broker.log.containing("cannot write dead letters")
            }
            #expect(lines[0].contains("dlq.jobs") && lines[0].contains("replication factor"), "\(lines)")
        }
    }
}
