// A client asks a broker that is cut off from the controllers, and gives up. Somebody else asks another broker for the same and builds on
// the result. Then the way is open again.
//
// What must be true: nothing that was given up is done any more, whatever the clocks of the machines say.

import Basics
import Broker
import ClusterImage
import WireProtocol

package enum LateRequests {
    /// How the client of the broker that is cut off gives its requests up.
    package enum End: CaseIterable, Sendable {
        /// Its connections end.
        case disconnects
        /// It keeps its connections. Its requests say how long they count.
        case timesOut
    }

    private static func creation(_ names: String...) -> CreateTopicsRequest {
        CreateTopicsRequest {
            $0.timeoutMs = 30_000
            $0.topics = names.map { name in
                CreateTopicsRequest.CreatableTopic {
                    $0.name = name
                    $0.assignments = [CreateTopicsRequest.CreatableReplicaAssignment { $0.brokerIds = [11] }]
                    ($0.numPartitions, $0.replicationFactor) = (-1, -1)
                }
            }
        }
    }

    private static let deletion = DeleteTopicsRequest { ($0.topicNames, $0.timeoutMs) = (["orders"], 5000) }

    private static func setting(_ value: String) -> IncrementalAlterConfigsRequest {
        IncrementalAlterConfigsRequest {
            $0.resources = [
                IncrementalAlterConfigsRequest.AlterConfigsResource {
                    ($0.resourceType, $0.resourceName) = (ConfigurationResource.Kind.topic.rawValue, "other")
                    $0.configs = [IncrementalAlterConfigsRequest.AlterableConfig { ($0.name, $0.value) = ("retention.ms", value) }]
                }
            ]
        }
    }

    /// Begins with both topics, and with two requests at the second broker that its clients have given up.
    private static func prepare(_ nodes: SeparateNodes, _ end: End) -> Bool {
        let far = nodes.brokers[1]
        guard nodes.begin(), nodes.ask(creation("orders", "other"), version: 5, of: nodes.brokers[0])?.isDone ?? false,
            nodes.world.run(seconds: 10, until: { far.broker?.image.topic(named: "orders") != nil })
        else { return false }
        nodes.wait(seconds: 5)
        nodes.cutOff(far, seconds: 20)
        let deleting = nodes.send(deletion, version: 5, to: far)
        let setting = nodes.send(setting("1111111"), version: 1, to: far)
        nodes.wait(seconds: 5)
        // A change of settings does not say how long it counts.
        for peer in end == .disconnects ? [deleting, setting] : [setting] { peer.loop.enter(after: 0) { peer.close() } }
        return true
    }

    /// What has become of a topic that was deleted and made anew, and of a setting that was changed since: nil if both are there.
    /// `noticesSilence`: the broker that is cut off soon looks for another controller. If not, its requests wait in the connection.
    package static func loss(seed: UInt64, _ end: End, controllers: Int, noticesSilence: Bool) -> String? {
        let timeout = [("controller.quorum.fetch.timeout.ms", noticesSilence ? "1000" : "100000")]
        let nodes = SeparateNodes(seed: seed, controllers: controllers, timeout, brokers: [[], []])
        guard prepare(nodes, end) else { return "the world does not begin" }
        let near = nodes.brokers[0]
        guard nodes.ask(deletion, version: 5, of: near)?.responses.first?.errorCode == ErrorCode.none,
            let created = nodes.ask(creation("orders"), version: 7, of: near), created.isDone,
            nodes.ask(setting("2222222"), version: 1, of: near)?.responses.first?.errorCode == ErrorCode.none
        else { return "the other broker does not answer" }
        nodes.wait(seconds: 60)
        guard nodes.image?.topic(named: "orders")?.id == created.topics.first?.topicId else { return "the newer topic is gone" }
        let value = nodes.image?.configuration(.topic, "other")["retention.ms"]
        return value == "2222222" ? nil : "the setting is \(value ?? "gone")"
    }

    /// What has become of a topic that was made anew, after the response to its deletion was lost and the broker has asked again; nil if
    /// it is there.
    package static func lossByRepetition(seed: UInt64) -> String? {
        let nodes = SeparateNodes(seed: seed, controllers: 1, brokers: [[], []])
        let (controller, near, far) = (nodes.controllers[0], nodes.brokers[0], nodes.brokers[1])
        guard nodes.begin(), nodes.ask(creation("orders"), version: 5, of: near)?.isDone ?? false,
            // The broker has its connection to the controller afterwards.
            nodes.ask(creation("other"), version: 5, of: far)?.isDone ?? false,
            // The response may come before the metadata. Only a broker that has known the topic shows that it is deleted.
            nodes.world.run(seconds: 10, until: { nodes.image?.topic(named: "orders") != nil })
        else { return "the world does not begin" }
        nodes.internet.close(from: controller.name, to: far.name, for: 5_000_000_000)
        let deletion = DeleteTopicsRequest {
            $0.topics = [DeleteTopicsRequest.DeleteTopicState { $0.name = "orders" }]
            $0.timeoutMs = 30_000
        }
        var code: ErrorCode?
        nodes.send(deletion, version: 6, to: far) { code = $0.responses.first?.errorCode }
        guard nodes.world.run(seconds: 2, until: { nodes.image?.topic(named: "orders") == nil }),
            let created = nodes.ask(creation("orders"), version: 7, of: near), created.isDone
        else { return "the topic is not made anew" }
        controller.kill(power: true)
        nodes.wait(seconds: 1)
        controller.start()
        nodes.wait(seconds: 60)
        guard nodes.image?.topic(named: "orders")?.id == created.topics.first?.topicId else { return "the newer topic is gone" }
        return code == .unknownTopicOrPartition ? nil : "the deletion was not sent again: \(code.map { "\($0)" } ?? "no response")"
    }
}

extension CreateTopicsResponse {
    fileprivate var isDone: Bool { topics.allSatisfy { $0.errorCode == .none } }
}
