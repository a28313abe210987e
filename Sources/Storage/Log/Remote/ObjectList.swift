// The objects of one partition, as a list of the bucket names them. A plain value.
//
// Objects may overlap, since two leaders may upload the same records. One of a leader that was replaced uncleanly
// counts only as far as its epochs are those of this log.

package import Basics

package struct ObjectList: Sendable {
    /// It takes 48 bytes.
    package struct Object: Hashable, Sendable {
        package let name: ObjectName
        private let storedSize: Int32
        /// Its records below this offset are those of this log: `name.base <= usableEnd <= name.end`.
        package var usableEnd: Offset

        package init(_ name: ObjectName, size: Int) {
            self.name = name
            storedSize = Int32(clamping: size)
            usableEnd = name.end
        }

        package var size: Int { Int(storedSize) }
    }

    /// The objects that reads use. Both `name.base` and `usableEnd` rise from each to the next.
    package private(set) var chain: [Object] = []
    /// The others. They only wait for their deletion.
    private var spare: [Object] = []
    /// The offsets that `chain` has, ascending and apart from each other.
    private var runs: [Range<Offset>] = []

    package init(_ objects: [Object] = []) {
        chain.reserveCapacity(objects.count)
        for object in objects { insert(object) }
    }

    package var count: Int { chain.count + spare.count }

    package mutating func insert(_ object: Object) {
        var first = index(above: object.name.base)
        guard object.usableEnd > object.name.base, first == 0 || chain[first - 1].usableEnd < object.usableEnd else {
            if first == 0 || chain[first - 1] != object { spare.append(object) }
            return
        }
        if first > 0, chain[first - 1].name.base == object.name.base { first -= 1 }
        let replaced = first..<(chain[first...].firstIndex { $0.usableEnd > object.usableEnd } ?? chain.count)
        spare += chain[replaced]
        // An array that grows by itself doubles.
        if chain.count == chain.capacity { chain = copy(of: chain[...], room: 1 + chain.count / 8) }
        chain.replaceSubrange(replaced, with: [object])
        var run = object.name.base..<object.usableEnd
        let touched = runs.filter { $0.lowerBound <= run.upperBound && $0.upperBound >= run.lowerBound }
        for other in touched { run = min(run.lowerBound, other.lowerBound)..<max(run.upperBound, other.upperBound) }
        runs = (runs.filter { !touched.contains($0) } + [run]).sorted { $0.lowerBound < $1.lowerBound }
    }

    private func copy(of objects: ArraySlice<Object>, room: Int) -> [Object] {
        var copy: [Object] = []
        copy.reserveCapacity(objects.count + room)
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

    /// The object with `offset` that reaches farthest, and all behind it. Without such an object, those behind
    /// `offset`.
    package func objects(from offset: Offset) -> ArraySlice<Object> {
        let next = index(above: offset)
        return chain[(next > 0 && chain[next - 1].usableEnd > offset ? next - 1 : next)...]
    }

    package func object(holding offset: Offset) -> Object? {
        objects(from: offset).first.flatMap { $0.name.base <= offset ? $0 : nil }
    }

    /// The first offset from `offset` on that no object has.
    package func end(from offset: Offset) -> Offset { runs.first { $0.contains(offset) }?.upperBound ?? offset }

    /// The parts of `range` that no object has.
    package func holes(in range: Range<Offset>) -> [Range<Offset>] {
        let starts = [Offset.zero] + runs.map(\.upperBound)
        let ends = runs.map(\.lowerBound) + [Offset(.max)]
        return zip(starts, ends).map { ($0..<$1).clamped(to: range) }.filter { !$0.isEmpty }
    }

    /// The objects from `start` on as retention sees them. Offsets that two of them have count for the first.
    package func segments(from start: Offset) -> [SegmentInfo] {
        var end = Offset.zero
        return objects(from: start).map { object in
            let base = max(object.name.base, end)
            let share = Double(object.usableEnd - base) / Double(object.name.end - object.name.base)
            end = object.usableEnd
            return SegmentInfo(
                base: base, end: end, size: Int(Double(object.size) * share), largestTimestamp: object.name.time,
                isActive: false)
        }
    }

    /// The objects that have no record at `offset` or above.
    package func objects(below offset: Offset) -> [Object] {
        chain.prefix { $0.usableEnd <= offset }.filter { $0.name.end <= offset }
            + spare.filter { $0.name.end <= offset }
    }

    /// Forgets objects below the log start offset. Nothing may be asked about their offsets afterwards.
    package mutating func remove(_ names: Set<ObjectName>) {
        let end = names.map(\.end).max() ?? .none
        chain.removeAll { $0.name.end <= end && names.contains($0.name) }
        spare.removeAll { names.contains($0.name) }
    }
}
