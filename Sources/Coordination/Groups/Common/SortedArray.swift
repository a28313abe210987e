// Sorted arrays as small sets. They need less memory than `Set`, and the stored records use the same order.

extension Array where Element: Comparable {
    /// Binary search. The array must be sorted in ascending order.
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
