// Selects the one binding of a hash or random exchange that gets a message.

import AmqpEncoding
import Basics
import ClusterImage

/// A binding's share of a hash exchange, using weighted rendezvous hashing. The lowest rank wins, so adding a binding
/// moves no messages between existing ones.
struct WeightedDestination {
    private let weight: Double
    private let name: [UInt8]

    /// Parses the binding key as the weight.
    init(weighing binding: Binding) throws(QueueError) {
        guard let weight = Int(binding.key.description) else {
            throw QueueError(
                .preconditionFailed, explanation: "The binding key must be an integer: <<\"\(binding.key)\">>")
        }
        guard weight > 0 else {
            throw QueueError(.preconditionFailed, explanation: "The binding key must be greater than 0")
        }
        self.init(binding.destination, weight: weight)
    }

    init(_ destination: Destination, weight: Int) {
        self.weight = Double(weight)
        name =
            switch destination {
            case .queue(let name): name.bytes
            case .exchange(let name): [0] + name.bytes
            }
    }

    /// Computes -ln(u) / weight, where u in (0, 1] is a hash of the destination and the message's `digest`. The
    /// logarithm is a series that uses only basic arithmetic, so that all machines agree.
    func rank(_ digest: UInt64) -> Double {
        let uniform = Double(stableHash(name, seed: digest) >> 12 + 1) / Double(1 << 52)
        let ratio = (2 - uniform.significand) / (2 + uniform.significand)
        let series = 2 * ratio * (1 + ratio * ratio * (1.0 / 3 + ratio * ratio * (1.0 / 5 + ratio * ratio / 7)))
        return (series - Double(uniform.exponent + 1) * 0.693_147_180_559_945) / weight
    }
}
