// Tests the Prometheus and OpenMetrics text exposition formats.

import Monitoring
import Testing

@Suite struct MetricsTextTests {
    private let families = [
        MetricFamily(
            name: "martlet_requests_total", kind: .counter, help: "Requests by API.",
            samples: [MetricSample(labels: #"api="Fetch""#, value: "3")]),
        MetricFamily(
            name: "martlet_connections", kind: .gauge, help: "Open connections.", samples: [MetricSample(value: "2")]),
    ]

    @Test func `renders the Prometheus text format`() {
        #expect(
            MetricsText.render(families, format: .prometheus) == """
                # HELP martlet_requests_total Requests by API.
                # TYPE martlet_requests_total counter
                martlet_requests_total{api="Fetch"} 3
                # HELP martlet_connections Open connections.
                # TYPE martlet_connections gauge
                martlet_connections 2

                """)
    }

    @Test func `OpenMetrics omits _total from counter family names and ends with EOF`() {
        let lines = MetricsText.render(families, format: .openMetrics).split(separator: "\n")
        #expect(
            lines.contains("# TYPE martlet_requests counter")
                && lines.contains(#"martlet_requests_total{api="Fetch"} 3"#))
        #expect(lines.last == "# EOF")
    }

    @Test func `label values are escaped even before a combining character`() {
        let labels = MetricSample.text(["group", "topic"], values: ["a\"\u{301}b\r\nc\\\u{301}", "orders"])
        // Compare bytes, because some characters consist of several Unicode scalars.
        #expect(Array(labels.utf8) == Array("group=\"a\\\"\u{301}b\r\\nc\\\\\u{301}\",topic=\"orders\"".utf8))
    }

    @Test func `OpenMetrics types a counter without the _total suffix as unknown`() {
        let count = MetricFamily(
            name: "requests_count", kind: .counter, help: "Requests.", samples: [MetricSample(value: "1")])
        #expect(
            MetricsText.render([count], format: .openMetrics).contains(
                "# TYPE requests_count unknown\nrequests_count 1\n"))
        #expect(MetricsText.render([count], format: .prometheus).contains("# TYPE requests_count counter\n"))
    }

    @Test(
        arguments: [
            (nil, MetricsText.Format.prometheus), ("*/*", .prometheus), ("text/plain;version=0.0.4", .prometheus),
            ("application/openmetrics-text;version=1.0.0,text/plain;version=0.0.4;q=0.5,*/*;q=0.1", .openMetrics),
            ("application/openmetrics-text; version=0.0.1", .prometheus),
            ("application/openmetrics-text;q=0.2, text/plain;q=0.9", .prometheus),
        ] as [(String?, MetricsText.Format)])
    func `the Accept header selects the format`(accept: String?, format: MetricsText.Format) {
        #expect(MetricsText.Format(accept: accept) == format)
    }
}
