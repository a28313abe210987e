// A ring buffer that grows at both ends and is consumed from the front, in amortized constant time.
//
// A removed element is released at once, and the buffer shrinks with its contents. An empty deque holds no memory,
// which matters because a broker has several for each queue.

@usableFromInline
package struct Deque<Element>: RandomAccessCollection, MutableCollection, ExpressibleByArrayLiteral {
    /// The number of slots is zero or a power of two.
    @usableFromInline var slots: [Element?] = []
    @usableFromInline var head = 0
    @usableFromInline var length = 0

    @inlinable
    package init() {}

    @inlinable
    package init(arrayLiteral elements: Element...) { append(contentsOf: elements) }

    @inlinable
    package var startIndex: Int { 0 }

    @inlinable
    package var endIndex: Int { length }

    @inlinable
    package subscript(index: Int) -> Element {
        get {
            guard index >= 0, index < length, let element = slots[slot(at: index)] else {
                preconditionFailure("index out of range")
            }
            return element
        }
        set {
            precondition(index >= 0 && index < length, "index out of range")
            slots[slot(at: index)] = newValue
        }
    }

    @inlinable
    package mutating func append(_ element: Element) {
        growIfFull()
        slots[slot(at: length)] = element
        length += 1
    }

    @inlinable
    package mutating func append(contentsOf elements: some Sequence<Element>) {
        for element in elements { append(element) }
    }

    @inlinable
    package mutating func prepend(_ element: Element) {
        growIfFull()
        head = slot(at: -1)
        slots[head] = element
        length += 1
    }

    @inlinable
    package mutating func popFirst() -> Element? {
        guard length > 0 else { return nil }
        let element = slots[head].take()
        removeFirst()
        return element
    }

    /// Removes `count` elements, or all if there are fewer.
    @inlinable
    package mutating func removeFirst(_ count: Int = 1) {
        guard count < length else {
            self = Deque()
            return
        }
        for index in 0..<count { slots[slot(at: index)] = nil }
        head = slot(at: count)
        length -= count
        if slots.count > 64, length <= slots.count / 8 { resize(to: slots.count / 4) }
    }

    @inlinable
    package mutating func removeAll(where shouldRemove: (Element) -> Bool) {
        var kept = Deque()
        for element in self where !shouldRemove(element) { kept.append(element) }
        self = kept
    }

    @inlinable
    func slot(at index: Int) -> Int { (head + index) & (slots.count - 1) }

    @inlinable
    mutating func growIfFull() {
        if length == slots.count { resize(to: Swift.max(2, 2 * length)) }
    }

    @inlinable
    mutating func resize(to capacity: Int) {
        // `Array(repeating:count:)` looks up its storage type at run time, which costs more than the allocation.
        var resized: [Element?] = []
        resized.reserveCapacity(capacity)
        for index in 0..<capacity { resized.append(index < length ? slots[slot(at: index)].take() : nil) }
        slots = resized
        head = 0
    }
}

extension Deque: Sendable where Element: Sendable {}
