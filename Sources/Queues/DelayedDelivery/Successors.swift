// The delay logs' support for recurring jobs. A successor is the record of a job's next occurrence, and is stored during
// the release of the previous one.

package import Basics
import ClusterImage
package import DataPath
import MetadataService
import ReplicaManagement

/// Entries among the served queues of an unfinished release that stand for its stored successors. No queue has such an ID.
package enum SuccessorMark {
    package static let all = Uuid(high: 0, low: .max)

    package static func day(_ day: DueDay) -> Uuid { Uuid(high: 0, low: day.start.milliseconds.magnitude) }
}

extension LoopDelays {
    /// The clock by which this loop releases an exchange's records.
    package func time(forExchange id: Uuid) -> Timestamp {
        let target = DelayTarget(exchange: id)
        return logs.all.contains { $0.releases.wallClockTargets.contains(target) } ? context.node.wallClock : time
    }

    /// Whether the day is over, and has no topic.
    package func isDeleted(_ day: DueDay) -> Bool {
        time.milliseconds >= day.end.milliseconds + DelayLogLeader.retirementMilliseconds
            && context.view.topic(day.topic) == nil
    }

    /// Makes one attempt. `.refused` means that the day's log does not have the batch, and accepts no more.
    package func store(successors batch: DelayedBatch, completion: @escaping (DelayReply) -> Void) {
        guard let location = location(of: batch.target, day: batch.day) else {
            createTopic(batch.day)
            return completion(.retry)
        }
        let kind: DelayRequest.Kind = context.node.blockedFeatures[.jmsScheduler] == nil ? .storeSuccessors : .store
        send(DelayRequest(batch, kind: kind), toLeaderOf: location, within: .seconds(5), completion: completion)
    }
}
