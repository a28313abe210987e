// The records of `__rocketmq_state`: one for each change of a lock's owner and each half message, and a tombstone when
// either ends.

import Basics
import Bytes
import CoordinatorKit
import KafkaProtocol
import Records

enum RocketMqRecord: CoordinatorRecord {
    case lock(QueueLocks.Key, owner: String?)
    case half(id: Int64, RocketMqHalfValue?)

    init(key: ByteSlice, value: ByteSlice?) throws(DecodeError) {
        if key.count >= 2, key.load(Int16.self, at: 0) == RocketMqLockKey.recordType {
            let key = try RocketMqLockKey(decodingKey: key)
            let lock = try value.map { value throws(DecodeError) in try RocketMqLockValue(decodingValue: value) }
            self = .lock(
                QueueLocks.Key(group: key.groupId, queue: TopicPartition(key.topic, key.partition)),
                owner: lock?.clientId)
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
        case .half(let id, let value):
            let key = RocketMqHalfKey { $0.id = id }
            return PlainRecord(key: key.encodedKey().array, value: value?.encodedValue(version: 0).array)
        }
    }
}
