// Decodes the metrics that clients push (KIP-714) from an OpenTelemetry (OTLP) `MetricsData` message, keeping only
// names, labels and numeric values. The integer literals are protobuf field numbers.

package import Bytes

/// One data point from a client.
package struct ClientMetric: Hashable, Sendable {
    /// Longer strings are truncated.
    private static let maxTextBytes = 200
    /// Further labels of a data point are dropped.
    private static let maxLabels = 8

    package var name: String
    /// Formatted like `topic="orders", partition="0"`. Most metrics have no labels.
    package var labels: String
    package var value: Double
}

extension ClientMetric {
    /// Returns at most `maxCount` data points, in message order. Points without a value are skipped.
    package static func decodeAll(in bytes: ByteSlice, maxCount: Int) throws(DecodeError) -> [ClientMetric] {
        var found: [ClientMetric] = []
        // MetricsData.resource_metrics, ResourceMetrics.scope_metrics, ScopeMetrics.metrics
        try ProtobufFields.each(of: bytes) { (number, resource) throws(DecodeError) in
            guard number == 1 else { return }
            try ProtobufFields.each(of: resource) { (number, scope) throws(DecodeError) in
                guard number == 2 else { return }
                try ProtobufFields.each(of: scope) { (number, metric) throws(DecodeError) in
                    if number == 2 { try read(metric, maxCount: maxCount, into: &found) }
                }
            }
        }
        return found
    }

    private static func read(_ metric: ByteSlice, maxCount: Int, into found: inout [ClientMetric]) throws(DecodeError) {
        var name = ""
        var points: [(isNumber: Bool, bytes: ByteSlice)] = []
        try ProtobufFields.each(of: metric) { (number, bytes) throws(DecodeError) in
            switch number {
            case 1: name = text(bytes)
            // Numbers: gauge 5, sum 7. Distributions: histogram 9, exponential_histogram 10, summary 11. Each has its
            // data points in field 1.
            case 5, 7, 9, 10, 11:
                try ProtobufFields.each(of: bytes) { (field, point) throws(DecodeError) in
                    if field == 1, found.count + points.count < maxCount { points.append((number < 9, point)) }
                }
            default: return
            }
        }
        for point in points {
            guard
                let (value, labels) = point.isNumber ? try numberPoint(point.bytes) : try distributionPoint(point.bytes)
            else {
                continue
            }
            found.append(ClientMetric(name: name, labels: labels, value: value))
        }
    }

    /// NumberDataPoint: as_double 4, as_int 6, attributes 7. Nil without a value.
    private static func numberPoint(_ point: ByteSlice) throws(DecodeError) -> (Double, String)? {
        var value: Double?
        var labels: [String] = []
        var fields = ProtobufFields(point)
        while let (number, field) = try fields.next() {
            switch (number, field) {
            case (4, .fixed64(let bits)): value = Double(bitPattern: bits)
            case (6, .fixed64(let bits)): value = Double(Int64(bitPattern: bits))
            case (7, .bytes(let bytes)): try add(bytes, to: &labels)
            default: continue
            }
        }
        return value.map { ($0, labels.joined(separator: ", ")) }
    }

    /// The mean of a histogram or summary (count is field 4, sum is field 5). Attributes are skipped, because their
    /// field numbers differ by type.
    private static func distributionPoint(_ point: ByteSlice) throws(DecodeError) -> (Double, String)? {
        var count = 0.0
        var sum = 0.0
        var fields = ProtobufFields(point)
        while let (number, field) = try fields.next() {
            if case (4, .fixed64(let bits)) = (number, field) { count = Double(bits) }
            if case (5, .fixed64(let bits)) = (number, field) { sum = Double(bitPattern: bits) }
        }
        return count > 0 ? (sum / count, "") : nil
    }

    /// Field numbers of KeyValue: key 1, value 2. Of AnyValue: string 1, bool 2, int 3, double 4.
    private static func add(_ attribute: ByteSlice, to labels: inout [String]) throws(DecodeError) {
        var key = ""
        var value = ""
        try ProtobufFields.each(of: attribute) { (number, bytes) throws(DecodeError) in
            guard number == 2 else {
                if number == 1 { key = text(bytes) }
                return
            }
            var fields = ProtobufFields(bytes)
            while let (number, field) = try fields.next() {
                switch (number, field) {
                case (1, .bytes(let bytes)): value = text(bytes)
                case (2, .integer(let flag)): value = flag == 0 ? "false" : "true"
                case (3, .integer(let bits)): value = "\(Int64(bitPattern: bits))"
                case (4, .fixed64(let bits)): value = "\(Double(bitPattern: bits))"
                default: continue
                }
            }
        }
        if labels.count < maxLabels { labels.append("\(key)=\"\(value)\"") }
    }

    private static func text(_ bytes: ByteSlice) -> String { bytes.prefix(maxTextBytes).string }
}
