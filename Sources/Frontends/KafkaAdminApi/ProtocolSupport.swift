// Lists the Kafka APIs and versions that the broker supports, and generates `Docs/reference/protocol-support.md`.

import KafkaApi
import KafkaProtocol

package enum ProtocolSupport {
    /// The supported versions on client listeners, by API key.
    package static var served: [Int16: ClosedRange<Int16>] {
        Dictionary(ApiTable.complete.served(on: .broker).map { ($0.key.rawValue, $0.versions) }) { first, _ in first }
    }

    /// A Markdown table of every Kafka API, generated from `ApiTable`.
    package static var markdown: String {
        var page = """
            # Protocol support

            Generated from the dispatch table by `martlet protocol`; do not edit. The table lists the Kafka 4.4
            API versions that Martlet supports and advertises in ApiVersions. As in Kafka, an unsupported
            request closes the connection.

            | key | api | versions | notes |
            | ---: | --- | --- | --- |

            """
        for key in ApiKey.allCases.sorted(by: { $0.rawValue < $1.rawValue }) {
            guard let api = ApiTable.complete[key] else {
                page += "| \(key.rawValue) | \(key) | – | \(unsupportedReason(of: key)) |\n"
                continue
            }
            page += "| \(key.rawValue) | \(key) | \(formatted(api.versions)) | \(remark(on: api)) |\n"
        }
        return page
    }

    private static func formatted(_ versions: ClosedRange<Int16>) -> String {
        versions.lowerBound == versions.upperBound
            ? "\(versions.lowerBound)" : "\(versions.lowerBound)–\(versions.upperBound)"
    }

    private static func remark(on api: Api) -> String {
        api.key.listeners.contains(.broker) ? api.remark : "inter-node API, on controller listeners only"
    }

    private static func unsupportedReason(of key: ApiKey) -> String {
        key.listeners.contains(.broker) ? "not implemented" : "inter-node API; not implemented"
    }
}
