// Chooses a partition for each record. Keyed records are hashed as in Kafka's Java client. Records without a key stick
// to one partition until a batch is full (KIP-480), which keeps batches large at low throughput.

import Basics
package import Bytes

/// Computes the partition of a key.
package enum Partitioner {
    /// Returns `Utils.toPositive(murmur2(key)) % count`, as in Java. An empty key is hashed like any other.
    package static func partition(ofKey key: ByteSlice, count: Int32) -> Int32 {
        (murmur2(key) & 0x7fff_ffff) % count
    }

    /// MurmurHash2 (Austin Appleby) with Kafka's seed and little-endian words.
    package static func murmur2(_ key: ByteSlice) -> Int32 {
        let multiplier: UInt32 = 0x5bd1_e995
        let length = key.count
        var hash: UInt32 = 0x9747_b28c ^ UInt32(truncatingIfNeeded: length)
        var position = 0
        while length - position >= 4 {
            var word = key.load(UInt32.self, at: position).byteSwapped
            word = word &* multiplier
            word ^= word >> 24
            word = word &* multiplier
            hash = hash &* multiplier ^ word
            position += 4
        }
        let rest = length - position
        if rest == 3 { hash ^= UInt32(truncatingIfNeeded: key[position + 2]) << 16 }
        if rest >= 2 { hash ^= UInt32(truncatingIfNeeded: key[position + 1]) << 8 }
        if rest >= 1 {
            hash ^= UInt32(truncatingIfNeeded: key[position])
            hash = hash &* multiplier
        }
        hash ^= hash >> 13
        hash = hash &* multiplier
        hash ^= hash >> 15
        return Int32(bitPattern: hash)
    }
}

/// The sticky partition for records without a key. Switches to a random other partition when a batch is closed. Only
/// `update` depends on the number of partitions.
struct StickyPartition {
    /// The partitions that have a leader, or all partitions if none has.
    private var candidates: [Int32] = []
    /// The position of the current partition in `candidates`.
    private var index: Int?

    var current: Int32? { index.map { candidates[$0] } }

    /// Applies new metadata. Keeps the current partition if it is still a candidate.
    mutating func update(_ partitions: [PartitionInfo]) {
        let previous = current
        candidates = partitions.filter { $0.leader != .none }.map(\.partition)
        if candidates.isEmpty { candidates = partitions.map(\.partition) }
        index = previous.flatMap { candidates.firstIndex(of: $0) }
    }

    /// Returns the current partition, and chooses one if there is none.
    mutating func choose(random: inout some RandomNumberGenerator) -> Int32 {
        if index == nil { index = candidates.indices.randomElement(using: &random) }
        return current ?? 0
    }

    /// Changes to another partition, if there is one.
    mutating func switchPartition(random: inout some RandomNumberGenerator) {
        guard let index, candidates.count > 1 else { return }
        let other = Int.random(in: 0..<candidates.count - 1, using: &random)
        self.index = other < index ? other : other + 1
    }
}
