import Basics
import Coordination
import Groups
import Testing
import WireProtocol

@Suite struct OffsetTests {
    private static let hour: Duration = .seconds(3600)

    // MARK: Commit and fetch

    @Test func `who is no member commits to a group without members only`() throws {
        let coordinator = TestCoordinator()
        #expect(coordinator.commit(5) == .none)
        #expect(coordinator.fetch() == "5" && coordinator.fetch("t", 1) == "-1" && coordinator.fetch(group: "none") == "-1")
        let one = coordinator.stable()
        #expect(coordinator.commit(6) == .unknownMemberId)
        #expect(coordinator.commit(6, member: one, generation: 1) == .none)
        #expect(coordinator.commit(7, member: one, generation: 0) == .illegalGeneration)
        #expect(coordinator.fetch() == "6")
    }

    @Test func `nothing is committed while assignments are under way`() throws {
        let coordinator = TestCoordinator()
        let one = try #require(coordinator.joined(coordinator.join(version: 3))?.memberId)
        #expect(coordinator.commit(1, member: one, generation: 1) == .rebalanceInProgress)
        _ = coordinator.sync(one, 1, [one: "all"])
        #expect(coordinator.commit(1, member: one, generation: 1) == .none)
    }

    @Test func `a group that is not there is told as such to new clients`() throws {
        let coordinator = TestCoordinator()
        #expect(coordinator.commit(1, member: "m", generation: 3) == .groupIdNotFound)
        #expect(coordinator.commit(1, member: "m", generation: 3, version: 8) == .illegalGeneration)
        #expect(coordinator.log.isEmpty)
    }

    @Test func `a topic that is made again while nobody coordinates the group has no offsets`() {
        let coordinator = TestCoordinator()
        #expect(coordinator.commit(5) == .none)
        // The name is the same, and the id is another one.
        #expect(coordinator.reloaded(TestCoordinator.image(["other", "t"])).fetch() == "-1")
        #expect(coordinator.reloaded().fetch() == "5")
    }

    @Test func `texts and commits have a limit`() throws {
        let coordinator = TestCoordinator {
            $0.offsetMetadataBytesMax = 4
            $0.recordBytesMax = 300
        }
        #expect(coordinator.commit(1, metadata: "äöüß") == .none)
        #expect(coordinator.commit(1, metadata: "äöüßx") == .offsetMetadataTooLarge)
        #expect(coordinator.commit(1, group: String(repeating: "g", count: 200)) == .invalidCommitOffsetSize)
    }

    @Test func `an offset is written with the id of its topic, and with the time of an old client`() throws {
        let coordinator = TestCoordinator()
        #expect(coordinator.commit(1, retention: 500, version: 4) == .none)
        guard case .offset(let key, let value?) = coordinator.log.last else { throw Unexpected() }
        #expect(key.topic == "t" && value.topicId == Uuid(high: 1, low: 1))
        #expect(value.expireTimestamp == value.commitTimestamp + 500)
    }

    @Test func `a time beyond all clocks is the last there is`() throws {
        let coordinator = TestCoordinator()
        #expect(coordinator.commit(1, retention: .max, version: 4) == .none)
        guard case .offset(_, let value?) = coordinator.log.last else { throw Unexpected() }
        #expect(value.expireTimestamp == .max)
    }

    @Test func `offsets are deleted unless the group reads the topic`() throws {
        let coordinator = TestCoordinator()
        let one = coordinator.stable(topics: ["t"])
        #expect(coordinator.commit(1, member: one, generation: 1) == .none)
        #expect(coordinator.commit(2, topic: "u", member: one, generation: 1) == .none)
        #expect(coordinator.deleteOffset("t")?.part == .groupSubscribedToTopic)
        #expect(coordinator.deleteOffset("u")?.part == ErrorCode.none)
        #expect(coordinator.fetch("t") == "1" && coordinator.fetch("u") == "-1")
        #expect(coordinator.deleteOffset("t", group: "none")?.whole == .groupIdNotFound)
        #expect(coordinator.deleteOffset("t", group: "")?.whole == .invalidGroupId)
    }

    @Test func `offsets of a deleted topic go, also if another has taken its name`() throws {
        let coordinator = TestCoordinator()
        #expect(coordinator.commit(1) == .none)
        #expect(coordinator.commit(2, topic: "u") == .none)
        coordinator.take(coordinator.core.applyImage(TestCoordinator.image(["u", "t"]), coordinator.moment))
        #expect(coordinator.fetch("t") == "-1" && coordinator.fetch("u") == "-1")
        #expect(coordinator.log.suffix(2).allSatisfy { if case .offset(_, nil) = $0 { true } else { false } })
    }

    // MARK: Transactions

    private static func transactional(_ offset: Int64, topic: String = "t") -> GroupRecord {
        let key = OffsetCommitKey {
            $0.group = "g"
            $0.topic = topic
        }
        return .offset(key, OffsetCommitValue { $0.offset = offset })
    }

    @Test func `an offset of a transaction counts when it is committed`() throws {
        let coordinator = TestCoordinator()
        coordinator.core.replay(Self.transactional(5), ofTransaction: 7, coordinator.moment)
        #expect(coordinator.fetch() == "-1" && coordinator.fetch(stable: true) == "UNSTABLE_OFFSET_COMMIT")
        coordinator.core.endTransaction(of: 7, isCommitted: true, coordinator.moment)
        #expect(coordinator.fetch(stable: true) == "5")
    }

    @Test func `an offset of a transaction that is aborted never counts`() throws {
        let coordinator = TestCoordinator()
        #expect(coordinator.commit(3) == .none)
        coordinator.core.replay(Self.transactional(5), ofTransaction: 7, coordinator.moment)
        coordinator.core.endTransaction(of: 7, isCommitted: false, coordinator.moment)
        #expect(coordinator.fetch(stable: true) == "3")
    }

    @Test func `a later commit beats an earlier transaction that ends after it`() throws {
        let coordinator = TestCoordinator()
        coordinator.core.replay(Self.transactional(5), ofTransaction: 7, coordinator.moment)
        #expect(coordinator.commit(9) == .none)
        coordinator.core.endTransaction(of: 7, isCommitted: true, coordinator.moment)
        #expect(coordinator.fetch() == "9")
        coordinator.core.replay(Self.transactional(11), ofTransaction: 8, coordinator.moment)
        coordinator.core.endTransaction(of: 8, isCommitted: true, coordinator.moment)
        #expect(coordinator.fetch() == "11")
    }

    @Test func `a deleted group takes the offsets of open transactions with it`() throws {
        let coordinator = TestCoordinator()
        coordinator.core.replay(Self.transactional(5), ofTransaction: 7, coordinator.moment)
        let token = coordinator.token()
        coordinator.take(coordinator.core.deleteGroup("g", ReplyToken(token), coordinator.moment))
        coordinator.core.endTransaction(of: 7, isCommitted: true, coordinator.moment)
        #expect(coordinator.fetch() == "-1" && coordinator.describe()?.errorCode == .groupIdNotFound)
    }

    // MARK: Expiry

    private static func expiring(_ hours: Int64 = 2) -> TestCoordinator {
        TestCoordinator {
            $0.offsetsRetention = .seconds(hours * 3600)
            $0.offsetsRetentionCheckInterval = .seconds(600)
        }
    }

    @Test func `offsets without a group go at their own age`() throws {
        let coordinator = Self.expiring()
        #expect(coordinator.commit(1) == .none)
        coordinator.pass(Self.hour)
        #expect(coordinator.commit(2, topic: "u") == .none)
        coordinator.pass(Self.hour + .seconds(600))
        #expect(coordinator.fetch("t") == "-1" && coordinator.fetch("u") == "2")
        coordinator.pass(Self.hour)
        #expect(coordinator.describe()?.errorCode == .groupIdNotFound)
        #expect(coordinator.reloaded().core.nextDeadline != nil && coordinator.reloaded().state == "Dead")
    }

    @Test func `marks of dead letters that were brought back stay as long as their topic`() {
        let coordinator = Self.expiring()
        for topic in ["t", "u"] { #expect(coordinator.commit(1, topic: topic, group: "t.redrive") == .none) }
        coordinator.pass(Self.hour)
        coordinator.pass(Self.hour + .seconds(600))
        #expect(coordinator.fetch("t", group: "t.redrive") == "1")
        #expect(coordinator.fetch("u", group: "t.redrive") == "-1", "they mark another topic")
    }

    @Test func `offsets of an empty group go when it has been empty for so long`() throws {
        let coordinator = Self.expiring()
        let one = coordinator.stable()
        #expect(coordinator.commit(1, member: one, generation: 1) == .none)
        for _ in 0..<(4 * 3600 / 8) {
            coordinator.pass(.seconds(8))
            _ = coordinator.heartbeat(one, 1)
        }
        #expect(coordinator.fetch() == "1")
        #expect(coordinator.leave((one, nil)) == [.none])
        coordinator.pass(Self.hour)
        #expect(coordinator.fetch() == "1")
        coordinator.pass(Self.hour + .seconds(600))
        #expect(coordinator.fetch() == "-1")
        #expect(coordinator.describe()?.errorCode == .groupIdNotFound)
    }

    @Test func `a living group loses the offsets of topics that it does not read any more`() throws {
        let coordinator = Self.expiring(1)
        let one = coordinator.stable(topics: ["t"])
        #expect(coordinator.commit(1, member: one, generation: 1) == .none)
        #expect(coordinator.commit(2, topic: "u", member: one, generation: 1) == .none)
        for _ in 0..<(2 * 3600 / 8) {
            coordinator.pass(.seconds(8))
            _ = coordinator.heartbeat(one, 1)
        }
        #expect(coordinator.fetch("t") == "1" && coordinator.fetch("u") == "-1")
    }

    @Test func `an old client's own retention counts`() throws {
        let coordinator = Self.expiring()
        #expect(coordinator.commit(1, retention: 60_000, version: 2) == .none)
        coordinator.pass(.seconds(700))
        #expect(coordinator.fetch() == "-1")
    }

    @Test func `an offset that a transaction may change does not go`() throws {
        let coordinator = Self.expiring()
        #expect(coordinator.commit(1) == .none)
        coordinator.core.replay(Self.transactional(5), ofTransaction: 7, coordinator.moment)
        coordinator.pass(Self.hour * 4)
        #expect(coordinator.fetch() == "1" && coordinator.state == "Empty")
    }
}
