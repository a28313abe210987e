// An independent random stream. Drawing from it does not change the simulator's other random choices.

import Basics

final class RandomStream {
    private var random: SeededRandom

    init(seed: UInt64) { random = SeededRandom(seed: seed) }

    func chance(_ percent: Int) -> Bool { number(in: 0...99) < percent }

    func number(in range: ClosedRange<Int>) -> Int { Int.random(in: range, using: &random) }
}
