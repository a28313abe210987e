// Checks that abandoned admin requests are never applied late, whatever the machines' clocks say. A client gives up on
// a broker that is partitioned from the controllers. Another client repeats the request elsewhere and builds on the
// result; then the partition heals.

import Basics
import Broker
import ClusterImage
import KafkaProtocol

package enum LateRequests {
    /// How the client of the broker that is cut off gives its requests up.
    package enum End: CaseIterable, Sendable {
        /// Its connections end.
        case disconnects
        /// The client stays connected, and its requests' timeouts expire.
        case timesOut
    }

    private static func creation(_ names: String...) -> CreateTopicsRequest {
        CreateTopicsRequest {
            $0.timeoutMs = 30_000
            $0.topics = names.map { name in
                CreateTopicsRequest.CreatableTopic {
                    $0.name = name
                    $0.assignments = [CreateTopicsRequest.CreatableReplicaAssignment { $0.brokerIds = [11] }]
                    $0.numPartitions = -1
                    $0.replicationFactor = -1
                }
            }
        }
    }

    private static let deletion = DeleteTopicsRequest {
        $0.topicNames = ["orders"]
        $0.timeoutMs = 5000
    }

    private static func setting(_ value: String) -> IncrementalAlterConfigsRequest {
        IncrementalAlterConfigsRequest {
            $0.resources = [
                IncrementalAlterConfigsRequest.AlterConfigsResource {
                    $0.resourceType = ConfigurationResource.Kind.topic.rawValue
                    $0.resourceName = "other"
                    $0.configs = [
                        IncrementalAlterConfigsRequest.AlterableConfig {
                            $0.name = "retention.ms"
                            $0.value = value
                        }
                    ]
                }
            ]
        }
    }

    /// Begins with both topics, and with two requests at the second broker that its clients have given up.
    private static func prepare(_ nodes: SeparateNodes, end: End) -> Bool {
        let far = nodes.brokers[1]
        guard nodes.begin(),
            nodes.sendRequest(creation("orders", "other"), version: 5, of: nodes.brokers[0])?.isDone ?? false,
            nodes.simulator.run(seconds: 10, until: { far.broker?.image.topic(named: "orders") != nil })
        else { return false }
        nodes.wait(seconds: 5)
        nodes.cutOff(far, seconds: 20)
        let deleting = nodes.send(deletion, version: 5, to: far)
        let setting = nodes.send(setting("1111111"), version: 1, to: far)
        nodes.wait(seconds: 5)
        // IncrementalAlterConfigs has no timeout field.
        for peer in end == .disconnects ? [deleting, setting] : [setting] { peer.loop.enter(after: 0) { peer.close() } }
        return true
    }

    /// Describes damage to the recreated topic or the newer setting, or returns nil if both survive. With
    /// `noticesSilence`, the partitioned broker soon looks for another controller; otherwise its requests wait in the
    /// connection.
    package static func loss(seed: UInt64, end: End, controllers: Int, noticesSilence: Bool) -> String? {
        let timeout = [("controller.quorum.fetch.timeout.ms", noticesSilence ? "1000" : "100000")]
        let nodes = SeparateNodes(seed: seed, controllers: controllers, common: timeout, brokers: [[], []])
        guard prepare(nodes, end: end) else { return "the world does not begin" }
        let near = nodes.brokers[0]
        guard nodes.sendRequest(deletion, version: 5, of: near)?.responses.first?.errorCode == ErrorCode.none,
            let created = nodes.sendRequest(creation("orders"), version: 7, of: near), created.isDone,
            nodes.sendRequest(setting("2222222"), version: 1, of: near)?.responses.first?.errorCode == ErrorCode.none
        else { return "the other broker does not answer" }
        nodes.wait(seconds: 60)
        guard nodes.image?.topic(named: "orders")?.id == created.topics.first?.topicId else {
            return "the newer topic is gone"
        }
        let value = nodes.image?.configuration(.topic, name: "other")["retention.ms"]
        return value == "2222222" ? nil : "the setting is \(value ?? "gone")"
    }

    /// Describes damage to a recreated topic after the broker retried a deletion whose response was lost, or returns
    /// nil if it survives.
    package static func lossByRepetition(seed: UInt64) -> String? {
        let nodes = SeparateNodes(seed: seed, controllers: 1, brokers: [[], []])
        let controller = nodes.controllers[0]
        let near = nodes.brokers[0]
        let far = nodes.brokers[1]
        guard nodes.begin(), nodes.sendRequest(creation("orders"), version: 5, of: near)?.isDone ?? false,
            // The broker has its connection to the controller afterwards.
            nodes.sendRequest(creation("other"), version: 5, of: far)?.isDone ?? false,
            // The response may come before the metadata. Only a broker that has known the topic shows that it is
            // deleted.
            nodes.simulator.run(seconds: 10, until: { nodes.image?.topic(named: "orders") != nil })
        else { return "the world does not begin" }
        nodes.internet.close(from: controller.name, to: far.name, for: 5_000_000_000)
        let deletion = DeleteTopicsRequest {
            $0.topics = [DeleteTopicsRequest.DeleteTopicState { $0.name = "orders" }]
            $0.timeoutMs = 30_000
        }
        var code: ErrorCode?
        nodes.send(deletion, version: 6, to: far) { code = $0.responses.first?.errorCode }
        guard nodes.simulator.run(seconds: 2, until: { nodes.image?.topic(named: "orders") == nil }),
            let created = nodes.sendRequest(creation("orders"), version: 7, of: near), created.isDone
        else { return "the topic is not made anew" }
        controller.kill(power: true)
        nodes.wait(seconds: 1)
        controller.start()
        nodes.wait(seconds: 60)
        guard nodes.image?.topic(named: "orders")?.id == created.topics.first?.topicId else {
            return "the newer topic is gone"
        }
        return code == .unknownTopicOrPartition
            ? nil : "the deletion was not sent again: \(code.map { "\($0)" } ?? "no response")"
    }
}

extension CreateTopicsResponse {
    fileprivate var isDone: Bool { topics.allSatisfy { $0.errorCode == .none } }
}
