// An AMQP client for scripted scenarios. Each call runs the simulation until its response has arrived.

final class AmqpScript {
    struct Delivery {
        let body: String
        let tag: Int
        let isRedelivered: Bool
    }

    /// The flags of queue.declare.
    enum Lifetime: Int {
        case durable = 2
        case exclusive = 4
        case autoDelete = 10
    }

    private let simulator: Simulator
    private var link: AmqpLink?
    private var isOpen = false
    private var acknowledges = false
    private var publishCount = 0
    private var unconfirmed: [Int: String] = [:]
    private(set) var confirmed: [String] = []
    private(set) var deliveries: [Delivery] = []

    init(at broker: Machine) {
        simulator = broker.simulator
        link = AmqpLink("script", to: broker, onEvent: handle)
        _ = simulator.run(seconds: 10) { isOpen || hasEnded }
        call(.selectConfirms, fields: AmqpFields().bits(0))
    }

    var hasEnded: Bool { link?.hasEnded ?? true }
    var closeCode: Int? { link?.closeCode }
    var isAwaitingConfirms: Bool { !unconfirmed.isEmpty && !hasEnded }

    private func handle(_ link: AmqpLink, event: AmqpLink.Event) {
        switch event {
        case .opened: isOpen = true
        case .delivered(let body, let tag, let isRedelivered):
            deliveries.append(Delivery(body: body.messageName, tag: tag, isRedelivered: isRedelivered))
            if acknowledges { link.send(.ack, fields: AmqpFields().number(tag, width: 8).bits(0)) }
        case .confirmed(let tag, let isMultiple, let isStored):
            let tags = isMultiple ? unconfirmed.keys.filter { $0 <= tag }.sorted() : [tag]
            let names = tags.compactMap { unconfirmed.removeValue(forKey: $0) }
            if isStored { confirmed += names }
        case .returned, .ended: break
        }
    }

    /// Returns whether the broker has responded.
    @discardableResult
    func call(_ method: AmqpMethod, fields: AmqpFields) -> Bool {
        var isDone = false
        link?.after(0) { self.link?.call(method, fields: fields) { isDone = true } }
        _ = simulator.run(seconds: 40) { isDone || hasEnded }
        return isDone
    }

    /// Sends a method without waiting for its response.
    func post(_ method: AmqpMethod, fields: AmqpFields) { link?.after(0) { self.link?.call(method, fields: fields) } }

    func declare(_ queue: String, lifetime: Lifetime = .durable, arguments: AmqpFields = AmqpFields()) {
        call(.declareQueue, fields: .reserved.shortStrings(queue).bits(lifetime.rawValue).long(arguments.bytes))
    }

    func declareDelayedExchange(_ name: String, boundTo queue: String) {
        let arguments = AmqpFields().field("x-delayed-type", value: "fanout")
        call(.declareExchange, fields: .reserved.shortStrings(name, "x-delayed-message").bits(2).long(arguments.bytes))
        call(.bind, fields: .reserved.shortStrings(queue, name, "").bits(0).long([]))
    }

    @discardableResult
    func consume(_ queue: String, prefetch: Int = 0, acknowledges: Bool = true, isExclusive: Bool = false) -> AmqpScript
    {
        self.acknowledges = acknowledges
        call(.qos, fields: AmqpFields().number(0, width: 4).number(prefetch, width: 2).bits(0))
        call(.consume, fields: .reserved.shortStrings(queue, "").bits(isExclusive ? 4 : 0).long([]))
        return self
    }

    func acknowledgeAll() { link?.after(0) { self.link?.send(.ack, fields: AmqpFields().number(0, width: 8).bits(1)) } }

    /// Publishes `count` messages whose names begin with `prefix`, and waits up to `seconds` for their confirms.
    func publish(
        _ prefix: String, count: Int, to key: String, exchange: String = "", headers: AmqpFields? = nil,
        padding: Int = 0, seconds: Int64 = 40
    ) {
        let names = (0..<count).map { "\(prefix)\($0)" }
        publish(names, to: key, exchange: exchange, headers: headers, padding: padding, seconds: seconds)
    }

    func publish(
        _ names: [String], to key: String, exchange: String = "", headers: AmqpFields? = nil, padding: Int = 0,
        seconds: Int64 = 40
    ) {
        for name in names {
            publishCount += 1
            unconfirmed[publishCount] = name
        }
        link?.after(0) {
            for name in names {
                self.link?.publish(
                    name + String(repeating: " ", count: padding), to: exchange, key: key, headers: headers)
            }
        }
        if seconds > 0 { _ = simulator.run(seconds: seconds) { !isAwaitingConfirms } }
    }

    /// Returns whether `count` messages have been delivered within half a minute.
    @discardableResult
    func awaitDeliveries(_ count: Int) -> Bool { simulator.run(seconds: 30) { deliveries.count >= count } }

    func disconnect() { link?.after(0) { self.link?.end() } }
}

extension AmqpFields {
    func field(_ name: String, value: String) -> AmqpFields { shortStrings(name).bits(0x53).long(Array(value.utf8)) }
    func field(_ name: String, value: Int) -> AmqpFields { shortStrings(name).bits(0x49).number(value, width: 4) }
    func flag(_ name: String) -> AmqpFields { shortStrings(name).bits(0x74).bits(1) }
}

extension String {
    /// A message body without its padding.
    var messageName: String { String(prefix { $0 != " " }) }
}
