// What the records of a share group wait for, in the partitions that this node leads. It is sent as entries of a DescribeConfigs response, under
// a resource type that only Martlet has (Docs/decisions/0006). The name of the resource is the group id. The parts of a value are separated by
// tabs. The entries are:
//
// `partition.<topic>-<number>`: start offset, next offset that was never delivered, high watermark; then the numbers of records that are
// acquired, available, delayed, archiving, and done behind one that is not
//
// `oldest.<topic>-<number>`: offset, state and number of deliveries of the first record that is not done, the member that has it (may be
// empty), and milliseconds until its lock or delay ends
//
// `problem.<topic>-<number>`: why dead letters cannot be written
//
// `standstill.<topic>-<number>`: why members get no records that nobody has had, though there are some
//
// `member.<id>`: records that the member has

import Basics
import Environment
import Replication

extension LocalShareGroup {
    var explanation: [(name: String, value: String)] {
        var entries: [(name: String, value: String)] = []
        for partition in partitions.values.sorted(by: { $0.replica.id < $1.replica.id }) {
            let (window, name) = (partition.window, "\(partition.replica.id)")
            let counts = window.counts(at: loop.now)
            let numbers: [Int64] = [
                window.startOffset, window.endOffset, partition.replica.highWatermark.rawValue, Int64(counts.acquired),
                Int64(counts.available), Int64(counts.delayed), Int64(counts.archiving), Int64(counts.complete),
            ]
            entries.append(("partition.\(name)", numbers.map(String.init).joined(separator: "\t")))
            if let oldest = window.oldest(at: loop.now) {
                let member = oldest.holder.flatMap { sessions.member(of: $0) } ?? ""
                let parts = [
                    "\(oldest.offset)", "\(oldest.state)", "\(oldest.deliveryCount)", member.replacing("\t", with: " "),
                    "\(oldest.remaining.wholeMilliseconds)",
                ]
                entries.append(("oldest.\(name)", parts.joined(separator: "\t")))
            }
            if let problem = partition.deadLetters.problem { entries.append(("problem.\(name)", problem)) }
            if let standstill = partition.standstill { entries.append(("standstill.\(name)", standstill)) }
        }
        return entries + sessions.members.map { ("member.\($0)", "\(heldCount(by: $0))") }
    }
}

extension SharePartitionLeader {
    /// Why members get no records that nobody has had, though there are some; nil if they get them.
    fileprivate var standstill: String? {
        guard case .active = state, window.endOffset < readableEnd.rawValue, window.room(at: loop.now) == 0 else { return nil }
        let settings = window.settings
        guard settings.windowMax <= settings.unfinishedMax else {
            return "new records wait, since the stored state of the group has room for \(settings.unfinishedMax) unfinished records"
                + " in the partition (max.message.bytes of __share_group_state)"
        }
        let delayedMax = min(settings.delayedMax, settings.unfinishedMax - settings.windowMax)
        let delayed = settings.retry.freesWindow ? " and \(delayedMax) delayed ones" : ""
        return "new records wait, since the group has reached its limit of \(settings.windowMax) unfinished records\(delayed)"
            + " in the partition (share.partition.max.record.locks)"
    }
}
