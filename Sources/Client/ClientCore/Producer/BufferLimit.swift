// The size of a producer's buffer. A record's delivery timeout includes its time in the buffer, so on a slow link, a
// full buffer of a fixed size expires although the brokers are healthy.
//
// An adaptive limit starts small and grows like TCP's window in slow start: it doubles with each round trip, until
// deliveries take a quarter of the delivery or request timeout. Slower deliveries shrink it again.

struct BufferLimit {
    private static let minimumBytes = 1 << 20

    private(set) var bytes: Int
    private let range: ClosedRange<Int>
    /// A batch that is stored with less time left before its deadline was slow.
    private let minimumTimeLeft: Duration

    init(_ settings: ProducerSettings) {
        let maximum = settings.bufferBytes
        range = (settings.adaptsBuffer ? min(BufferLimit.minimumBytes, maximum) : maximum)...maximum
        bytes = range.lowerBound
        minimumTimeLeft = settings.deliveryTimeout - min(settings.deliveryTimeout, settings.requestTimeout) / 4
    }

    var isReduced: Bool { bytes < range.upperBound }

    /// Records that a batch of `batchBytes` was stored, `timeLeft` before its deadline.
    mutating func recordDelivery(batchBytes: Int, timeLeft: Duration) {
        if timeLeft > minimumTimeLeft {
            bytes += min(batchBytes, range.upperBound - bytes)
        } else {
            bytes -= min(batchBytes / 2, bytes - range.lowerBound)
        }
    }
}
