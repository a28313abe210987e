// The `x-selector` argument of a binding. A binding that has one matches a message only if both its key and its
// selector do.

import AmqpEncoding
import Bytes
import Records
import Selectors

/// A class, so that a binding without a selector pays for only a null reference.
package final class BindingSelector: Sendable {
    static let argument: ShortString = "x-selector"

    /// The limit on the work of all selectors for one message, beyond which a publish is refused.
    static let maxStepsPerRoute = 20 * Selector.maxSteps

    private let selector: Selector

    /// Returns nil if the binding has no selector, and throws if its selector is invalid.
    package init?(of binding: Binding) throws(QueueError) {
        guard let value = binding.arguments[BindingSelector.argument] else { return nil }
        guard let text = value.normalized.string else {
            throw BindingSelector.invalid(reason: "expected a string, got \(value.typeName)")
        }
        do throws(SelectorError) {
            selector = try Selector(text)
        } catch {
            throw BindingSelector.invalid(reason: error.description)
        }
    }

    /// The explanation is brief, because AMQP truncates it to 255 bytes.
    private static func invalid(reason: String) -> QueueError {
        QueueError(.preconditionFailed, explanation: "invalid arg '\(argument)': \(reason)")
    }

    /// The number of names, values and operators.
    var matchCost: Int { max(1, selector.nodeCount) }

    /// Approximate memory use, including the exchange's entries for the binding.
    var memoryBytes: Int { 512 + 3 * selector.text.utf8.count + 64 * selector.nodeCount }

    /// Adds the work done to `steps`, the total for the message. Beyond the limit every selector matches, because a
    /// dead letter or a delayed message cannot be refused, and must not be lost.
    func selects(_ properties: Properties, key: ShortString, conventions: any QueueConventions, steps: inout Int)
        -> Bool
    {
        guard steps <= BindingSelector.maxStepsPerRoute else { return true }
        return selector.evaluate(amqpProperties: properties.encoded, steps: &steps) { field in
            conventions.derivedValue(of: field) { .published(properties, key: key) }
        } == .selected
    }
}
