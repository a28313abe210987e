// The APIs and versions that this broker serves. `Docs/protocol-support.md` is this text.

import Serving
import WireProtocol

package enum ProtocolSupport {
    /// Versions of the APIs on listeners for clients, by API key.
    package static var served: [Int16: ClosedRange<Int16>] {
        Dictionary(ApiTable.complete.served(on: .broker).map { ($0.key.rawValue, $0.versions) }) { first, _ in first }
    }

    /// A page in Markdown with every API that the protocol has for brokers, made from `ApiTable`.
    package static var markdown: String {
        var page = """
            # Protocol support

            Made from the dispatch table by `martlet protocol`; do not edit. Versions are those of Kafka 4.4 that are
            served; ApiVersions announces the same. All other requests close the connection, as Kafka does for what it
            does not know.

            | key | api | versions | notes |
            | ---: | --- | --- | --- |

            """
        for key in ApiKey.allCases.sorted(by: { $0.rawValue < $1.rawValue }) {
            guard let api = ApiTable.complete[key] else {
                page += "| \(key.rawValue) | \(key) | – | \(absence(of: key)) |\n"
                continue
            }
            page += "| \(key.rawValue) | \(key) | \(spelled(api.versions)) | \(remark(on: api)) |\n"
        }
        return page
    }

    private static func spelled(_ versions: ClosedRange<Int16>) -> String {
        versions.lowerBound == versions.upperBound
            ? "\(versions.lowerBound)" : "\(versions.lowerBound)–\(versions.upperBound)"
    }

    private static func remark(on api: Api) -> String {
        switch api.key {
        case .produce: "announced from 0 on, as Kafka does for old clients"
        case _ where !api.key.listeners.contains(.broker): "between nodes, on the listener of controllers"
        case .createPartitions: "not for `__consumer_offsets`: groups would lose what they have committed"
        case .metadata: "always names the broker that responds: librdkafka forgets the brokers that are not named"
        case .alterPartitionReassignments: "a broker whose log directories are cordoned keeps the replicas that it has"
        case .createTopics:
            "REQUEST_TIMED_OUT where no controller responds within the time that the request names, at most 30 s, as for all that it"
                + " decides"
        case .describeAcls, .createAcls, .deleteAcls: "SECURITY_DISABLED without an authorizer"
        case .incrementalAlterConfigs: "levels of broker loggers, too, until the node ends"
        case .alterConfigs: "not for broker loggers, as in Kafka"
        case .offsetFetch:
            "a former coordinator responds NOT_COORDINATOR, since version 9 with UNSTABLE_OFFSET_COMMIT for each partition:"
                + " librdkafka asks again only then"
        case .getTelemetrySubscriptions: "announced, as PushTelemetry, while there are subscriptions"
        case .pushTelemetry: "a broker keeps the last values of each client, which the console shows"
        case .initProducerId:
            "no two-phase commits (KIP-939); a producer with an older epoch is refused, where Kafka aborts the transaction of its"
                + " successor: a replaced producer must not harm that one"
        case .endTxn:
            "a commit after a timeout gets PRODUCER_FENCED, from which Kafka Streams recovers (KAFKA-20785); earlier releases of Kafka"
                + " respond INVALID_TXN_STATE"
        case .joinGroup: "at most 100 protocols, since the coordinator compares those of all members"
        case .streamsGroupHeartbeat:
            "a member that reports other tasks than it should have gets them again; Kafka sends them only once"
        case .streamsGroupTopologyDescriptionUpdate: "UNSUPPORTED_VERSION, as in Kafka without a plug-in that keeps descriptions"
        case .alterClientQuotas:
            "an entity that a request has twice stays as it is, as its error says; Kafka makes the first change"
        case .alterUserScramCredentials:
            "one request may change both mechanisms of a user, which Kafka refuses: so both get a new password at once"
        case .addPartitionsToTxn: "new partitions wait up to 100 ms for the end of the last transaction"
        default: ""
        }
    }

    /// Why an API is not served.
    private static func absence(of key: ApiKey) -> String {
        key.listeners.contains(.broker) ? "not built yet" : "between nodes; not built yet"
    }
}
