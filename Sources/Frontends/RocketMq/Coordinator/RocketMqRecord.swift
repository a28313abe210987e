// The records of `__rocketmq_state`: one for each change of a lock's owner, each half message and each commit, and a
// tombstone when these end. A commit has the key of its half message under another type, and only a version as its value.

import Basics
import Bytes
import CoordinatorKit
import KafkaProtocol
import Records

enum RocketMqRecord: CoordinatorRecord {
    case lock(QueueLocks.Key, owner: String?)
    case half(id: Int64, RocketMqHalfValue?)
    case commit(id: Int64, isPending: Bool)

    private static let commitType: Int16 = 2

    init(key: ByteSlice, value: ByteSlice?) throws(DecodeError) {
        if key.count >= 2, key.load(Int16.self, at: 0) == RocketMqLockKey.recordType {
            let key = try RocketMqLockKey(decodingKey: key)
            let lock = try value.map { value throws(DecodeError) in try RocketMqLockValue(decodingValue: value) }
            self = .lock(
                QueueLocks.Key(group: key.groupId, queue: TopicPartition(key.topic, key.partition)),
                owner: lock?.clientId)
        } else if key.count == 10, key.load(Int16.self, at: 0) == RocketMqRecord.commitType {
            self = .commit(id: key.load(Int64.self, at: 2), isPending: value != nil)
        } else {
            let half = try value.map { value throws(DecodeError) in try RocketMqHalfValue(decodingValue: value) }
            self = .half(id: try RocketMqHalfKey(decodingKey: key).id, half)
        }
    }

    var plain: PlainRecord {
        switch self {
        case .lock(let lock, let owner):
            let key = RocketMqLockKey {
                $0.groupId = lock.group
                $0.topic = lock.queue.topic
                $0.partition = lock.queue.partition
            }
            let value = owner.map { owner in RocketMqLockValue { $0.clientId = owner } }
            return PlainRecord(key: key.encodedKey().array, value: value?.encodedValue(version: 0).array)
        case .commit(let id, let isPending):
            var key = ByteWriter(capacity: 10)
            key.writeInteger(RocketMqRecord.commitType)
            key.writeInteger(id)
            return PlainRecord(key: key.finishSlice().array, value: isPending ? [0, 0] : nil)
        case .half(let id, let value):
            let key = RocketMqHalfKey { $0.id = id }
            return PlainRecord(key: key.encodedKey().array, value: value?.encodedValue(version: 0).array)
        }
    }
}
