// An in-memory index of one partition's tiered storage objects, built from a bucket listing.
//
// Objects may overlap, because two leaders may upload the same records. An object from a leader that was replaced in an
// unclean election is usable only as far as its leader epochs match this log's.

package import Basics

package struct ObjectList: Sendable {
    /// One object. Uses 48 bytes of memory.
    package struct Object: Hashable, Sendable {
        package let name: ObjectName
        private let storedSize: Int32
        /// The object matches this log below this offset; `name.base <= usableEnd <= name.end`.
        package var usableEnd: Offset

        package init(_ name: ObjectName, size: Int) {
            self.name = name
            storedSize = Int32(clamping: size)
            usableEnd = name.end
        }

        package var size: Int { Int(storedSize) }
    }

    /// The objects used for reads. Both `name.base` and `usableEnd` are strictly increasing.
    package private(set) var chain: [Object] = []
    /// Superseded or unusable objects, tracked only so that they can be deleted.
    private var redundant: [Object] = []
    /// The offset ranges that `chain` covers; sorted, disjoint and nonadjacent.
    private var coveredRanges: [Range<Offset>] = []

    package init(_ objects: [Object] = []) {
        chain.reserveCapacity(objects.count)
        for object in objects { insert(object) }
    }

    package var count: Int { chain.count + redundant.count }

    /// Adds `object` to `chain`, moving any objects that it fully covers to `redundant`. An object that is unusable or
    /// covered by another one goes to `redundant` itself.
    package mutating func insert(_ object: Object) {
        var first = index(above: object.name.base)
        guard object.usableEnd > object.name.base, first == 0 || chain[first - 1].usableEnd < object.usableEnd else {
            if first == 0 || chain[first - 1] != object { redundant.append(object) }
            return
        }
        if first > 0, chain[first - 1].name.base == object.name.base { first -= 1 }
        let replaced = first..<(chain[first...].firstIndex { $0.usableEnd > object.usableEnd } ?? chain.count)
        redundant += chain[replaced]
        // Grow by an eighth to save memory; `Array` would double its capacity.
        if chain.count == chain.capacity { chain = copy(of: chain[...], extraCapacity: 1 + chain.count / 8) }
        chain.replaceSubrange(replaced, with: [object])
        var merged = object.name.base..<object.usableEnd
        let touched = coveredRanges.filter { $0.lowerBound <= merged.upperBound && $0.upperBound >= merged.lowerBound }
        for other in touched {
            merged = min(merged.lowerBound, other.lowerBound)..<max(merged.upperBound, other.upperBound)
        }
        coveredRanges = (coveredRanges.filter { !touched.contains($0) } + [merged]).sorted {
            $0.lowerBound < $1.lowerBound
        }
    }

    private func copy(of objects: ArraySlice<Object>, extraCapacity: Int) -> [Object] {
        var copy: [Object] = []
        copy.reserveCapacity(objects.count + extraCapacity)
        copy += objects
        return copy
    }

    /// The index of the first object of `chain` that begins above `offset`.
    private func index(above offset: Offset) -> Int {
        var low = 0
        var high = chain.count
        while low < high {
            let middle = (low + high) / 2
            if chain[middle].name.base <= offset { low = middle + 1 } else { high = middle }
        }
        return low
    }

    /// The farthest-reaching object containing `offset`, followed by all later objects. If none contains `offset`, just
    /// the later objects.
    package func objects(from offset: Offset) -> ArraySlice<Object> {
        let next = index(above: offset)
        return chain[(next > 0 && chain[next - 1].usableEnd > offset ? next - 1 : next)...]
    }

    package func object(holding offset: Offset) -> Object? {
        objects(from: offset).first.flatMap { $0.name.base <= offset ? $0 : nil }
    }

    /// The first offset at or after `offset` that no object covers.
    package func end(from offset: Offset) -> Offset {
        coveredRanges.first { $0.contains(offset) }?.upperBound ?? offset
    }

    /// The parts of `range` that no object covers.
    package func gaps(in range: Range<Offset>) -> [Range<Offset>] {
        let starts = [Offset.zero] + coveredRanges.map(\.upperBound)
        let ends = coveredRanges.map(\.lowerBound) + [Offset(.max)]
        return zip(starts, ends).map { ($0..<$1).clamped(to: range) }.filter { !$0.isEmpty }
    }

    /// Describes the objects from `start` onward as segments, for retention. Overlapping offsets are attributed to the
    /// earlier object.
    package func segments(from start: Offset) -> [SegmentInfo] {
        var end = Offset.zero
        return objects(from: start).map { object in
            let base = max(object.name.base, end)
            let fraction = Double(object.usableEnd - base) / Double(object.name.end - object.name.base)
            end = object.usableEnd
            return SegmentInfo(
                base: base, end: end, size: Int(Double(object.size) * fraction), largestTimestamp: object.name.time,
                isActive: false)
        }
    }

    /// The objects that have no record at `offset` or above.
    package func objects(below offset: Offset) -> [Object] {
        chain.prefix { $0.usableEnd <= offset }.filter { $0.name.end <= offset }
            + redundant.filter { $0.name.end <= offset }
    }

    /// Drops the named objects from this index; the bucket is not changed. They must be below the log start offset, and
    /// their offsets must not be queried afterward, because `coveredRanges` is not updated.
    package mutating func remove(_ names: Set<ObjectName>) {
        let end = names.map(\.end).max() ?? .none
        chain.removeAll { $0.name.end <= end && names.contains($0.name) }
        redundant.removeAll { names.contains($0.name) }
    }
}
