// A dictionary whose copies share most of their memory.
//
// Each change of the metadata makes a new cluster image, while others still read the former one, and so it is with each
// change of a group. A plain dictionary would copy all its elements then. This one has them in parts, and a change
// copies one part.

/// About as many parts as each part has elements. The elements have no order.
@usableFromInline
package struct SharedDictionary<Key: Hashable & Sendable, Value: Sendable>: Sequence, Sendable {
    @usableFromInline
    package typealias Element = (key: Key, value: Value)

    /// Their number is a power of two.
    @usableFromInline var parts: [[Key: Value]] = [[:]]
    @usableFromInline var storedCount = 0

    package init() {}

    package var count: Int { storedCount }
    package var isEmpty: Bool { count == 0 }
    package var keys: some Sequence<Key> { parts.lazy.flatMap { $0.keys } }
    package var values: some Sequence<Value> { parts.lazy.flatMap { $0.values } }

    @inlinable func part(of key: Key) -> Int { parts.count == 1 ? 0 : key.hashValue & (parts.count - 1) }

    @usableFromInline
    package subscript(key: Key) -> Value? {
        @inlinable get { parts[part(of: key)][key] }
        @inlinable _modify {
            let part = part(of: key)
            let before = parts[part].count
            defer { recount(part, before: before) }
            yield &parts[part][key]
        }
    }

    @inlinable
    package subscript(key: Key, default value: @autoclosure () -> Value) -> Value {
        get { self[key] ?? value() }
        _modify {
            let part = part(of: key)
            let before = parts[part].count
            defer { recount(part, before: before) }
            // The value changes in its place, without a copy.
            yield &parts[part][key, default: value()]
        }
    }

    /// Removes an element and returns its value; nil if there is none.
    @discardableResult
    package mutating func removeValue(forKey key: Key) -> Value? {
        let part = part(of: key)
        // A part without the key is not copied.
        guard parts[part][key] != nil else { return nil }
        storedCount -= 1
        return parts[part].removeValue(forKey: key)
    }

    /// After a change of a part that had `before` elements.
    @inlinable mutating func recount(_ part: Int, before: Int) {
        storedCount += parts[part].count - before
        if storedCount > 4 * parts.count * parts.count { split() }
    }

    @inlinable mutating func split() {
        let all = parts
        parts = Array(repeating: [:], count: 2 * all.count)
        for (key, value) in all.joined() { parts[part(of: key)][key] = value }
    }

    @inlinable
    package func makeIterator() -> FlattenSequence<[[Key: Value]]>.Iterator { parts.joined().makeIterator() }
}

extension SharedDictionary: ExpressibleByDictionaryLiteral {
    @usableFromInline
    package init(dictionaryLiteral elements: (Key, Value)...) {
        for (key, value) in elements { self[key] = value }
    }
}

extension SharedDictionary: Equatable where Value: Equatable {
    @usableFromInline
    package static func == (left: SharedDictionary, right: SharedDictionary) -> Bool {
        left.count == right.count && left.changedKeys(since: right).isEmpty
    }

    /// The keys that have another value than in `former`, or one in only one of both. Parts that both share cost
    /// nothing.
    @inlinable
    package func changedKeys(since former: SharedDictionary) -> [Key] {
        guard parts.count == former.parts.count else {
            return filter { former[$0.key] != $0.value }.map(\.key) + former.filter { self[$0.key] == nil }.map(\.key)
        }
        var keys: [Key] = []
        for index in 0..<parts.count where parts[index] != former.parts[index] {
            let new = parts[index]
            let old = former.parts[index]
            var keptCount = 0
            for (key, value) in new {
                let before = old[key]
                if before != nil { keptCount += 1 }
                if before != value { keys.append(key) }
            }
            if keptCount < old.count { keys += old.keys.filter { new[$0] == nil } }
        }
        return keys
    }
}
