// Lists with one entry for each key, such as the topics of a response.

extension Array {
    /// Appends each element whose key is new, and gives the others to `merge` with the present element of that key. The
    /// time is in proportion to the number of elements, since a client can send many.
    package mutating func append<Key: Hashable>(
        _ elements: some Sequence<Element>, by key: (Element) -> Key, merge: (inout Element, Element) -> Void
    ) {
        var positions = Dictionary(indices.map { (key(self[$0]), $0) }) { first, _ in first }
        for element in elements {
            let key = key(element)
            if let position = positions[key] {
                merge(&self[position], element)
            } else {
                positions[key] = count
                append(element)
            }
        }
    }
}
