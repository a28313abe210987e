// Small server-rendered SVG charts. For accessibility, the latest value also appears next to the title.

import Basics

struct ChartPoint: Sendable {
    var time: Timestamp
    var value: Double
}

enum Chart {
    private static let width = 300.0
    private static let height = 64.0

    static func figure(_ title: String, points: [ChartPoint], text: (Double) -> String) -> Html {
        guard let last = points.last, let highest = points.map(\.value).max() else {
            return """
                <figure><figcaption>\(title) <strong>–</strong></figcaption><p class="hint">Data will appear within a minute.</p></figure>
                """
        }
        let span = points.first.map { Duration.milliseconds(last.time.milliseconds - $0.time.milliseconds) } ?? .zero
        let line = line(points, highest: highest)
        let peakLabel = "Peak\(span < .seconds(90) ? "" : " in \(TimeExpression.text(span))"): \(text(highest))"
        let viewBox = "0 0 \(number(width)) \(number(height))"
        return """
            <figure><figcaption>\(title) <strong>\(text(last.value))</strong></figcaption>
            <svg viewBox="\(viewBox)" preserveAspectRatio="none" aria-hidden="true">
            <path class="area" d="M0 \(number(height))\(line)V\(number(height))Z"/>
            <path class="line" d="M\(String(line.dropFirst()))"/>
            </svg>
            <p class="hint">\(peakLabel)</p></figure>
            """
    }

    /// Formats the points as SVG path `L` commands.
    private static func line(_ points: [ChartPoint], highest: Double) -> String {
        guard points.count > 1, let first = points.first, let last = points.last else {
            let level = number(highest > 0 ? 2 : height - 2)
            return "L0 \(level)L\(number(width)) \(level)"
        }
        let span = Double(max(1, last.time.milliseconds - first.time.milliseconds))
        return points.map { point in
            let x = Double(point.time.milliseconds - first.time.milliseconds) / span * width
            let y = highest > 0 ? height - 2 - point.value / highest * (height - 4) : height - 2
            return "L\(number(x)) \(number(y))"
        }.joined()
    }

    private static func number(_ value: Double) -> String {
        let tenths = Int((value * 10).rounded())
        return tenths.isMultiple(of: 10) ? "\(tenths / 10)" : "\(tenths / 10).\(abs(tenths % 10))"
    }
}
