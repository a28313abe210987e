// Builds arrays with one entry per key, such as the topic list of a response.

extension Array {
    /// Appends each element whose key is new, and uses `merge` to combine the others with the existing element for
    /// their key. Runs in linear time, because clients control the number of elements.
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
