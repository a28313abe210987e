// Validates queue and consumer arguments. Errors start with RabbitMQ's wording, followed by the expected value.

import AmqpEncoding

struct QueueArguments {
    private let values: FieldTable
    private let declaration: QueueDeclaration

    init(_ values: FieldTable, of declaration: QueueDeclaration) {
        self.values = values
        self.declaration = declaration
    }

    private var title: String { ResourceTitle.queue(declaration.name, in: declaration.host) }

    func invalid(_ name: ShortString, reason: String) -> QueueError {
        QueueError(.preconditionFailed, explanation: "invalid arg '\(name)' for \(title): \(reason)")
    }

    /// Throws if any of `names`, which this queue type does not support, is present.
    func rejectUnsupported(_ names: [ShortString], for kind: QueueSettings.Kind) throws(QueueError) {
        guard let name = names.first(where: { values[$0] != nil }) else { return }
        throw QueueError(
            .preconditionFailed, explanation: "invalid arg '\(name)' for \(title) of queue type rabbit_\(kind)_queue")
    }

    func number(_ name: ShortString, in range: ClosedRange<Int>) throws(QueueError) -> Int? {
        guard let value = values[name] else { return nil }
        guard let number = value.number else {
            throw invalid(name, reason: "\"expected integer, got \(value.typeName)\"")
        }
        guard !range.contains(number) else { return number }
        let tooLarge = range.upperBound == 255 ? "max_value_exceeded" : "value_too_large"
        let errorTag = number < 0 ? "value_negative" : number == 0 ? "value_zero" : tooLarge
        let expected =
            range.upperBound == .max ? "at least \(range.lowerBound)" : "\(range.lowerBound) to \(range.upperBound)"
        throw invalid(name, reason: "{\(errorTag),\(number)}; expected \(expected)")
    }

    /// The string value of an argument, or nil if it is absent.
    func name(_ name: ShortString) throws(QueueError) -> ShortString? {
        guard let value = values[name] else { return nil }
        guard let text = value.shortString else {
            throw invalid(name, reason: "{unacceptable_type,\(value.typeName)}; expected a string of at most 255 bytes")
        }
        return text
    }

    /// Throws if the argument is present and has none of the allowed values.
    func require(_ key: ShortString, in allowed: [String], else errorTag: String) throws(QueueError) {
        guard let text = try name(key), !allowed.contains(text.description) else { return }
        throw invalid(key, reason: "\(errorTag); expected \(allowed.joined(separator: " or "))")
    }

    func requireBool(_ name: ShortString) throws(QueueError) {
        guard let value = values[name], value != .bool(true), value != .bool(false) else { return }
        throw invalid(name, reason: "{unacceptable_type,\(value.typeName)}; expected true or false")
    }

    /// Parses `x-queue-type`. Only classic queues may be server-named (`isNamed` is false), auto-delete, exclusive or
    /// non-durable.
    func kind(isNamed: Bool) throws(QueueError) -> QueueSettings.Kind {
        let type = try name("x-queue-type") ?? "classic"
        guard let kind = QueueSettings.Kind(rawValue: type.description) else {
            throw invalid("x-queue-type", reason: "\"unsupported queue type '\(type)'\"")
        }
        guard kind != .classic else { return kind }
        guard isNamed else {
            throw QueueError(
                .preconditionFailed, explanation: "Cannot declare a server-named queue for type rabbit_\(kind)_queue")
        }
        let invalidProperties = [
            (declaration.isAutoDelete, "auto-delete"), (declaration.isExclusive, "exclusive-owner"),
            (!declaration.isDurable, "non-durable"),
        ]
        if let property = invalidProperties.first(where: \.0)?.1 {
            throw QueueError(.preconditionFailed, explanation: "invalid property '\(property)' for \(title)")
        }
        return kind
    }
}
