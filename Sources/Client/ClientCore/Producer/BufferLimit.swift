// The size of a producer's buffer. A record's delivery timeout includes its time in the buffer, so on a slow link, a
// full buffer of a fixed size expires although the brokers are healthy.
//
// An adaptive limit starts small and grows like TCP's window in slow start: it doubles with each round trip, until
// deliveries take a quarter of the timeout. Slower deliveries shrink it again.

struct BufferLimit {
    private static let minimumBytes = 1 << 20

    private(set) var bytes: Int
    private let range: ClosedRange<Int>
    private let deliveryTimeout: Duration

    init(_ settings: ProducerSettings) {
        let maximum = settings.bufferBytes
        range = (settings.adaptsBuffer ? min(BufferLimit.minimumBytes, maximum) : maximum)...maximum
        bytes = range.lowerBound
        deliveryTimeout = settings.deliveryTimeout
    }

    var isReduced: Bool { bytes < range.upperBound }

    /// Records that a batch of `batchBytes` was stored, `timeLeft` before its deadline.
    mutating func recordDelivery(batchBytes: Int, timeLeft: Duration) {
        if deliveryTimeout - timeLeft < deliveryTimeout / 4 {
            bytes += min(batchBytes, range.upperBound - bytes)
        } else {
            bytes -= min(batchBytes / 2, bytes - range.lowerBound)
        }
    }
}
