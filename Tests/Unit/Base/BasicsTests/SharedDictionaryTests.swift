// Compares `SharedDictionary`, whose copies share storage, with a standard dictionary.

import Basics
import Testing

@Suite struct SharedDictionaryTests {
    @Test func `behaves like Dictionary, and mutations do not affect copies`() {
        var generator = SeededRandom(seed: 7)
        var plain: [Int: [Int]] = [:]
        var shared = SharedDictionary<Int, [Int]>()
        var copies: [(plain: [Int: [Int]], shared: SharedDictionary<Int, [Int]>)] = []
        for step in 0..<30_000 {
            let key = Int.random(in: 0..<3000, using: &generator)
            switch Int.random(in: 0..<8, using: &generator) {
            case 0: #expect(shared.removeValue(forKey: key) == plain.removeValue(forKey: key))
            case 1:
                plain[key] = nil
                shared[key] = nil
            case 2, 3:
                plain[key] = [step]
                shared[key] = [step]
            default:
                plain[key, default: []].append(step)
                shared[key, default: []].append(step)
            }
            if step % 3000 == 0 { copies.append((plain, shared)) }
        }
        copies.append((plain, shared))
        for copy in copies {
            #expect(copy.shared.count == copy.plain.count && copy.shared.isEmpty == copy.plain.isEmpty)
            #expect(Dictionary(uniqueKeysWithValues: copy.shared.map { ($0.key, $0.value) }) == copy.plain)
            #expect(copy.plain.keys.allSatisfy { copy.shared[$0] == copy.plain[$0] })
        }
    }

    @Test func `equality does not depend on mutation history`() {
        var grown = SharedDictionary<Int, Int>()
        var small = SharedDictionary<Int, Int>()
        for number in 0..<1000 { grown[number] = number }
        for number in 3..<1000 { grown[number] = nil }
        for number in [2, 0, 1] { small[number] = number }
        #expect(grown == small)
        small[1] = 7
        #expect(grown != small)
    }
}
