// Builds the HTTP response to a metrics scrape, negotiating the text format and gzip compression.

import Bytes
import HttpServerIO
import Monitoring
import Records

enum MetricsPage {
    /// Smaller responses are not worth compressing.
    private static let minBytesToCompress = 1024

    static func response(_ families: [MetricFamily], to request: HttpRequest) -> HttpResponse {
        let format = MetricsText.Format(accept: request.headers["accept"])
        var headers = [("Content-Type", format.contentType), ("Vary", "Accept, Accept-Encoding")]
        var body = ByteSlice(Array(MetricsText.render(families, format: format).utf8))
        if body.count >= minBytesToCompress, acceptsGzip(request.headers["accept-encoding"]),
            let compressed = try? CompressionType.gzip.compress(body, level: 1)
        {
            headers.append(("Content-Encoding", "gzip"))
            body = compressed
        }
        return HttpResponse(status: 200, headers: headers.map { (name: $0.0, value: $0.1) }, body: body)
    }

    private static func acceptsGzip(_ header: String?) -> Bool {
        (header ?? "").lowercased().split(separator: ",").contains { entry in
            let parts = entry.split(separator: ";").map { $0.filter { !$0.isWhitespace } }
            let quality = parts.first { $0.hasPrefix("q=") }.flatMap { Double($0.dropFirst(2)) } ?? 1
            return parts.first == "gzip" && quality > 0
        }
    }
}
