// Array helpers: sorted arrays as small sets (compact, and in the order that records use), and binary heaps.

extension Array where Element: Comparable {
    /// Whether an ascending array has `element`.
    func sortedContains(_ element: Element) -> Bool {
        var range = self[...]
        while !range.isEmpty {
            let middle = range.startIndex + range.count / 2
            if self[middle] == element { return true }
            range = self[middle] < element ? range[(middle + 1)...] : range[..<middle]
        }
        return false
    }
}

extension [String] {
    func sortedUnique() -> [String] { Set(self).sorted() }
}

/// The first element of a heap is its least. Equal elements never change places with each other.
extension Array {
    mutating func pushToHeap(_ element: Element, by isLess: (Element, Element) -> Bool) {
        append(element)
        var child = count - 1
        while child > 0, isLess(self[child], self[(child - 1) / 2]) {
            swapAt(child, (child - 1) / 2)
            child = (child - 1) / 2
        }
    }

    mutating func popFromHeap(by isLess: (Element, Element) -> Bool) -> Element? {
        guard let first else { return nil }
        swapAt(0, count - 1)
        removeLast()
        var parent = 0
        while true {
            var least = parent
            for child in [2 * parent + 1, 2 * parent + 2] where child < count && isLess(self[child], self[least]) {
                least = child
            }
            if least == parent { return first }
            swapAt(parent, least)
            parent = least
        }
    }
}
