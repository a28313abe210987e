// Tracks which bytes of a segment have been verified and which are damaged.
//
// Bytes appended by this process were validated before the write. Bytes that were already in the file at startup are
// verified once, before a read first returns them (`SegmentCursor`). Damage is remembered until the process exits.

package import Basics
import Bytes
import Records

/// The reason that the bytes at a position are not a valid batch.
package enum DamageCause: Error, Hashable, Sendable, CustomStringConvertible {
    /// The file ends in the middle of the batch.
    case truncated
    case badLength(Int)
    case badMagic(Int8)
    case badChecksum
    /// The offsets are out of order or below the segment's base offset.
    case badOffset(Offset)
    /// The log's leader epoch cache lists a different epoch for this offset.
    case badEpoch(LeaderEpoch)

    package var description: String {
        switch self {
        case .truncated: "the file ends inside a batch"
        case .badLength(let length): "invalid batch size of \(length) bytes"
        case .badMagic(let magic): "the batch has an unsupported magic byte (\(magic))"
        case .badChecksum: "the checksum does not match"
        case .badOffset(let offset): "offset \(offset) is out of order"
        case .badEpoch(let epoch): "unexpected leader epoch \(epoch) at this offset"
        }
    }
}

/// Damaged bytes of a .log file.
package struct Damage: Hashable, Sendable {
    package var bytes: Range<Int>
    /// The offsets between the good batches before and after the damage.
    package var offsets: Range<Offset>
    package var cause: DamageCause

    func error(in path: String) -> StorageError {
        let last = offsets.isEmpty ? offsets.lowerBound : offsets.upperBound + -1
        return .corrupt(
            path: path, position: bytes.lowerBound, reason: "\(cause); offsets \(offsets.lowerBound) to \(last)")
    }
}

/// The verification status of a segment's first `preexistingSize` bytes.
struct VerifiedRanges: Sendable {
    /// A contiguous run of verified batches.
    private struct Span: Sendable {
        var bytes: Range<Int>
        var nextOffset: Offset
        var leaderEpoch: LeaderEpoch
    }

    enum Status {
        case valid(until: Int)
        case damaged(Damage)
        case unknown
    }

    /// Bytes at or after this position were appended by this process and need no verification.
    let preexistingSize: Int
    /// Both arrays are sorted and non-overlapping.
    private var spans: [Span] = []
    private var damages: [Damage] = []

    init(preexistingSize: Int) { self.preexistingSize = preexistingSize }

    func status(at position: Int) -> Status {
        guard position < preexistingSize else { return .valid(until: .max) }
        if let span = span(before: position + 1), span.bytes.contains(position) {
            return .valid(until: span.bytes.upperBound < preexistingSize ? span.bytes.upperBound : .max)
        }
        if let damage = damages.last(where: { $0.bytes.contains(position) }) { return .damaged(damage) }
        return .unknown
    }

    /// The last span that begins before `position`.
    private func span(before position: Int) -> Span? {
        let count = count(before: position)
        return count == 0 ? nil : spans[count - 1]
    }

    private func count(before position: Int) -> Int {
        var low = 0
        var high = spans.count
        while low < high {
            let middle = (low + high) / 2
            if spans[middle].bytes.lowerBound < position { low = middle + 1 } else { high = middle }
        }
        return low
    }

    /// The expected offset and epoch for a verification scan that begins at `position`. Nil unless `position` is the
    /// start of the file or directly follows a verified or damaged range.
    func start(at position: Int, base: Offset) -> SegmentWalk.Start? {
        if position == 0 { return SegmentWalk.Start(position: 0, nextOffset: base) }
        if let span = span(before: position), span.bytes.upperBound == position {
            return SegmentWalk.Start(position: position, nextOffset: span.nextOffset, leaderEpoch: span.leaderEpoch)
        }
        guard let damage = damages.last(where: { $0.bytes.upperBound == position }) else { return nil }
        return SegmentWalk.Start(position: position, nextOffset: damage.offsets.lowerBound)
    }

    mutating func record(_ step: SegmentWalk.Step) {
        switch step {
        case .damage(let damage):
            guard !damages.contains(where: { $0.bytes.overlaps(damage.bytes) }) else { return }
            let index = damages.firstIndex { $0.bytes.lowerBound > damage.bytes.lowerBound } ?? damages.count
            damages.insert(damage, at: index)
        case .batch(let batch, let position):
            let end = position + batch.bytes.count
            record(
                Span(bytes: position..<end, nextOffset: batch.header.nextOffset, leaderEpoch: batch.header.leaderEpoch))
        }
    }

    /// Adds a span. It may overlap others, since two threads may verify the same bytes.
    private mutating func record(_ new: Span) {
        let index = count(before: new.bytes.lowerBound + 1)
        var joined = new
        var replaced = index..<index
        if index > 0, spans[index - 1].bytes.upperBound >= new.bytes.lowerBound {
            guard spans[index - 1].bytes.upperBound < new.bytes.upperBound else { return }
            joined.bytes = spans[index - 1].bytes.lowerBound..<new.bytes.upperBound
            replaced = index - 1..<index
        }
        while replaced.upperBound < spans.count,
            spans[replaced.upperBound].bytes.lowerBound <= joined.bytes.upperBound
        {
            let next = spans[replaced.upperBound]
            if next.bytes.upperBound >= joined.bytes.upperBound {
                joined.nextOffset = next.nextOffset
                joined.leaderEpoch = next.leaderEpoch
                joined.bytes = joined.bytes.lowerBound..<next.bytes.upperBound
            }
            replaced = replaced.lowerBound..<replaced.upperBound + 1
        }
        spans.replaceSubrange(replaced, with: [joined])
    }
}
