// What the records of a share group wait for, in the partitions that this node leads. It is sent as entries of a DescribeConfigs response, under
// a resource type that only Martlet has (Docs/decisions/0006). The name of the resource is the group id. The parts of a value are separated by
// tabs. The entries are:
//
// `partition.<topic>-<number>`: start offset, the offset from which on the log has as many records as were never delivered, high watermark; then the numbers of records that are
// acquired, available, delayed, archiving, and done behind one that is not
//
// `oldest.<topic>-<number>`: offset, state and number of deliveries of the first record that is not done, the member that has it (may be
// empty), and milliseconds until its lock or delay ends
//
// `problem.<topic>-<number>`: why dead letters cannot be written
//
// `standstill.<topic>-<number>`: why members get no records that nobody has had, though there are some
//
// `active.<topic>-<number>`: the only member that gets records, in a group that has one
//
// `lost.<topic>-<number>`, once for each cause: the cause for which records were given up without dead letters (`DeadLetterCause.name`),
// their number, the deliveries of the last one, and the last offsets with commas between them
//
// `member.<id>`: records that the member has

import Basics
import Environment
import Replication

extension LocalShareGroup {
    var explanation: [(name: String, value: String)] {
        var entries: [(name: String, value: String)] = []
        for partition in partitions.values.filter(\.isActive).sorted(by: { $0.replica.id < $1.replica.id }) {
            let (window, name) = (partition.window, "\(partition.replica.id)")
            let counts = window.counts
            let numbers: [Int64] = [
                window.startOffset, window.endOffset - Int64(counts.fresh), partition.replica.highWatermark.rawValue,
                Int64(counts.acquired),
                Int64(counts.available), Int64(counts.delayed), Int64(counts.archiving), Int64(counts.complete),
            ]
            entries.append(("partition.\(name)", numbers.map(String.init).joined(separator: "\t")))
            if let oldest = window.oldest(at: loop.now), oldest.deliveryCount > 0 || oldest.state != .available {
                let member = oldest.holder.flatMap { sessions.member(of: $0) } ?? ""
                let parts = [
                    "\(oldest.offset)", "\(oldest.state)", "\(oldest.deliveryCount)", member.replacing("\t", with: " "),
                    "\(oldest.remaining.wholeMilliseconds)",
                ]
                entries.append(("oldest.\(name)", parts.joined(separator: "\t")))
            }
            if settings.hasSingleActive, let member = partition.takers.active.flatMap(sessions.member) {
                entries.append(("active.\(name)", member))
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
        guard case .active = state, window.endOffset < readableEnd.rawValue, window.room == 0, window.counts.fresh == 0 else {
            return nil
        }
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
