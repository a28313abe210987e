// An independent random stream. Drawing from it does not change the simulator's other random choices.

import Basics

final class RandomStream {
    private var random: SeededRandom

    init(seed: UInt64) { random = SeededRandom(seed: seed) }

    func chance(_ percent: Int) -> Bool { number(in: 0...99) < percent }

    func number(in range: ClosedRange<Int>) -> Int { Int.random(in: range, using: &random) }

    func pick<Element>(_ choices: [Element]) -> Element { choices[number(in: 0...choices.count - 1)] }

    /// Nil if there are no choices.
    func pick<Element>(_ choices: [Element], weight: (Element) -> Int) -> Element? {
        choices.flatMap { repeatElement($0, count: weight($0)) }.randomElement(using: &random)
    }
}
