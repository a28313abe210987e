// Log compaction's map from each key in the dirty (not yet compacted) part of a log to its latest offset. This is a
// fixed-size, open-addressing hash table, so memory use is bounded regardless of the number of keys.
//
//     slot:  hash of the key, 128 bits | offset + 1, 0 while the slot is empty      24 bytes
//
// The table stores and compares only hashes. They are keyed with a secret (`SipHash`), so clients cannot construct
// collisions, and accidental ones are negligible.

package import Basics
package import Bytes

package struct OffsetMap: Sendable {
    package static let slotSize = 24

    private let hash: SipHash
    private let slotCount: UInt64
    /// Three 64-bit words per slot.
    private var words: [UInt64]
    /// The maximum number of keys.
    package let capacity: Int
    package private(set) var count = 0

    /// Creates a table of at most `bytes` bytes, sized for at most `maxKeys` keys. `loadFactor` is the maximum load,
    /// and `seed` is the secret hash key.
    package init(bytes: Int, loadFactor: Double, maxKeys: Int, seed: (UInt64, UInt64)) {
        hash = SipHash(key: seed)
        let load = min(max(loadFactor, 0.01), 0.95)
        let needed = Double(maxKeys) / load + 2
        let slots = max(2, min(bytes / OffsetMap.slotSize, needed < 1e15 ? Int(needed) : .max))
        capacity = max(1, Int(Double(slots) * load))
        slotCount = UInt64(slots)
        words = [UInt64](repeating: 0, count: slots * 3)
    }

    /// Returns the index in `words` of the key's slot, or of the empty slot where it would be inserted.
    private func slot(of digest: SipHash.Digest) -> Int {
        // The high half of the product spreads the hash evenly over the slots.
        var slot = Int(truncatingIfNeeded: digest.first.multipliedFullWidth(by: slotCount).high) * 3
        while words[slot + 2] != 0, words[slot] != digest.first || words[slot + 1] != digest.second {
            slot += 3
            if slot == words.count { slot = 0 }
        }
        return slot
    }

    /// Records `offset` for `key`. Offsets must increase from call to call. Returns false if the key is new and the
    /// table is full.
    package mutating func record(_ key: ByteSlice, at offset: Offset) -> Bool {
        let digest = hash.digest(key)
        let slot = slot(of: digest)
        if words[slot + 2] == 0 {
            guard count < capacity else { return false }
            count += 1
            words[slot] = digest.first
            words[slot + 1] = digest.second
        }
        words[slot + 2] = UInt64(bitPattern: offset.rawValue &+ 1)
        return true
    }

    /// Returns the last offset of `key`; `Offset.none` if it is not in the table.
    package func offset(of key: ByteSlice) -> Offset {
        Offset(Int64(bitPattern: words[slot(of: hash.digest(key)) + 2]) &- 1)
    }
}
