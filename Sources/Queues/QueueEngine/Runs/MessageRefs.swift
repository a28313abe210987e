// References to messages with consecutive IDs.

package struct MessageRefs: Run, Sequence, Sendable {
    package let first: MessageRef
    package let count: Int
    /// Shared among the slices of a run. Empty for a run of one, which therefore needs no allocation.
    private let storage: [MessageRef]

    package init(_ ref: MessageRef) { self.init(first: ref, count: 1, storage: []) }

    /// `refs` must not be empty.
    init(_ refs: [MessageRef]) { self.init(first: refs[0], count: refs.count, storage: refs) }

    private init(first: MessageRef, count: Int, storage: [MessageRef]) {
        self.first = first
        self.count = count
        self.storage = storage
    }

    package var ids: Range<Int64> { first.id..<first.id + Int64(count) }

    private func ref(at position: Int) -> MessageRef {
        position == 0 ? first : storage[Int(first.id - storage[0].id) + position]
    }

    package func makeIterator() -> some IteratorProtocol<MessageRef> { (0..<count).lazy.map(ref).makeIterator() }

    package func slice(_ positions: Range<Int>) -> MessageRefs {
        guard positions.count > 1 else { return MessageRefs(ref(at: positions.lowerBound)) }
        // A few messages that stay unacked must not keep the storage of a long run.
        guard positions.count * 4 >= storage.count else { return MessageRefs(positions.map(ref)) }
        return MessageRefs(first: ref(at: positions.lowerBound), count: positions.count, storage: storage)
    }
}

/// A list of message IDs, stored as ranges. It keeps their order and any repetitions.
package struct IdList: Sendable {
    /// None is empty.
    package private(set) var ranges: [Range<Int64>] = []
    /// The number of IDs.
    package private(set) var count = 0

    package init(_ ids: [Int64] = []) { for id in ids { append(id..<id + 1) } }

    package var ids: some Sequence<Int64> { ranges.joined() }

    mutating func append(_ ids: Range<Int64>) {
        count += ids.count
        guard let last = ranges.last, last.upperBound == ids.lowerBound else { return ranges.append(ids) }
        ranges[ranges.count - 1] = last.lowerBound..<ids.upperBound
    }
}
