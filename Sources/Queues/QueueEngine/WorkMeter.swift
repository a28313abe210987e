// Bounds the queue engine's work of one event-loop iteration, across all clients and queues. Work is counted rather than timed,
// which keeps simulations deterministic. One unit is about the cost of handling one small message.

struct WorkMeter {
    /// The work of one stage, such as routing or dispatching, after which it yields.
    static let unitsPerSlice = 4000
    private static let bytesPerUnit = 8192
    private static let routingStepsPerUnit = 50

    /// The count at which a stage must yield.
    struct Slice {
        fileprivate let end: Int
    }

    /// A running count of the words, headers and destinations that routing has visited.
    var routingSteps = 0
    private var units = 0

    private var total: Int { units + routingSteps / WorkMeter.routingStepsPerUnit }

    /// The cost of copying or delivering messages.
    static func units(messageCount: Int, memoryBytes: Int) -> Int { messageCount + memoryBytes / bytesPerUnit }

    mutating func spend(_ count: Int) { units += count }

    func slice(of count: Int = WorkMeter.unitsPerSlice) -> Slice { Slice(end: total + count) }

    func isWithin(_ slice: Slice) -> Bool { total < slice.end }
}

extension Message {
    var workUnits: Int { WorkMeter.units(messageCount: 1, memoryBytes: memoryBytes) }
}
