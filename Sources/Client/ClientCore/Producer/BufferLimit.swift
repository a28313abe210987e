// The size of a producer's buffer. A record's delivery timeout includes its time in the buffer, so on a slow link, a
// full buffer of a fixed size expires although the brokers are healthy.
//
// An adaptive limit starts small and grows like TCP's window in slow start: it doubles with each round trip, until
// queueing takes a quarter of the time that is available for it. Slower deliveries shrink it again.

struct BufferLimit {
    private static let minimumBytes = 1 << 20

    private(set) var bytes: Int
    private let range: ClosedRange<Int>
    private let timeout: Duration
    /// The time of the fastest delivery. Anything beyond it counts as queueing.
    private var latency: Duration

    init(_ settings: ProducerSettings) {
        let maximum = settings.bufferBytes
        range = (settings.adaptsBuffer ? min(BufferLimit.minimumBytes, maximum) : maximum)...maximum
        bytes = range.lowerBound
        timeout = min(settings.deliveryTimeout, settings.requestTimeout)
        latency = timeout
    }

    var isReduced: Bool { bytes < range.upperBound }

    /// Records that a batch of `batchBytes` was stored, `elapsed` after it was opened.
    mutating func recordDelivery(batchBytes: Int, after elapsed: Duration) {
        latency = min(latency, elapsed)
        if elapsed - latency < (timeout - latency) / 4 {
            bytes += min(batchBytes, range.upperBound - bytes)
        } else {
            bytes -= min(batchBytes / 2, bytes - range.lowerBound)
        }
    }
}
