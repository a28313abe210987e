// Finds out what the other nodes run, and from that which features the cluster does not have yet (`ClusterFeature`).
//
// Registrations tell it of all nodes with a present release. Only a node whose registration has no `martlet.version` is asked, by one
// connection for each of its processes: Apache Kafka announces an API that older releases of Martlet lack. Owner: the controller's loop.

import Basics
import Channel
package import ClusterImage
import Configuration
import Controller
import Environment
import Log
import Raft
import WireProtocol

package final class ReleaseSurvey {
    private static let retryDelay: Duration = .seconds(2)
    private static let responseTimeout: Duration = .seconds(2)

    /// What a process of a node runs. It counts until another process of the node has responded.
    private struct Answer {
        var incarnation: Uuid?
        var software: UnversionedSoftware
    }

    private let node: NodeContext
    private let driver: MetadataDriver
    private var image: ClusterImage
    private var answers: [NodeId: Answer] = [:]
    private var questions: [NodeId: Channel] = [:]
    private var gaps = FeatureGaps()
    private lazy var timer = EarliestTimer(on: driver.loop) { [weak self] in self?.ask() }

    package init(_ node: NodeContext, driver: MetadataDriver) {
        self.node = node
        self.driver = driver
        image = ClusterImage(clusterId: node.identity.clusterId)
    }

    private var voters: Set<NodeId> { Set(driver.quorum.voters.voters.map(\.key.id)) }

    /// All loops have applied `image`.
    package func apply(_ image: ClusterImage) {
        self.image = image
        ask()
        update()
    }

    // MARK: Questions

    private func incarnation(of id: NodeId) -> Uuid? { image.brokers[id]?.incarnation ?? image.controllers[id]?.incarnationId }

    /// Asks the nodes that have not responded yet.
    private func ask() {
        guard !driver.isClosed, !node.isStopping else { return }
        let unversioned = image.registeredNodes(voters: voters).filter { $0 != node.nodeId && image.martletVersion(of: $0) == nil }
        answers = answers.filter { unversioned.contains($0.key) }
        for id in unversioned where questions[id] == nil {
            if let answer = answers[id], answer.incarnation == incarnation(of: id), answer.software != .unreachable { continue }
            connect(to: id)
        }
    }

    private func connect(to id: NodeId) {
        let listener = node.configuration.interBrokerListener
        let endpoint = image.brokers[id]?.endpoint(listener).map { SocketAddress(host: $0.host, port: $0.port) }
        let asked = incarnation(of: id)
        guard let address = endpoint ?? driver.controllerAddress(id) else { return recordFailure(id, asked) }
        var settings = ChannelSettings()
        settings.clientId = "node-\(node.nodeId)"
        settings.setupTimeout = Self.responseTimeout
        let name = endpoint == nil ? node.configuration.controllerListenerNames.first ?? "" : listener
        let channel = Channel(address, on: driver.loop, network: node.network(of: name), settings: settings)
        questions[id] = channel
        channel.onReady = { [weak self, weak channel] in
            guard let self, let announced = channel?.announced else { return }
            let isKafka = announced[.alterClientQuotas] != nil
            self.answers[id] = Answer(incarnation: asked, software: isKafka ? .kafka : .olderMartlet)
            channel?.close()
        }
        channel.onClose = { [weak self] _ in
            guard let self else { return }
            self.questions[id] = nil
            if self.answers[id]?.incarnation == asked { self.update() } else { self.recordFailure(id, asked) }
        }
        channel.open()
    }

    /// The node is asked again. What a former process of it said counts until then.
    private func recordFailure(_ id: NodeId, _ asked: Uuid?) {
        if answers[id] == nil { answers[id] = Answer(incarnation: asked, software: .unreachable) }
        update()
        timer.set(driver.loop.now + Self.retryDelay)
    }

    // MARK: Results

    private func update() {
        let found = FeatureGaps(image, voters: voters, local: node.nodeId, software: answers.mapValues(\.software))
        guard found != gaps else { return }
        report(found)
        gaps = found
        driver.controller.featureGaps = found
        node.withState { $0.featureGaps = found }
    }

    private func report(_ found: FeatureGaps) {
        for feature in ClusterFeature.allCases {
            let (before, now) = (gaps[feature], found[feature])
            if let now, now.isCertain, now.unknown.isEmpty, now != before {
                node.logger.warning(
                    "metadata", "the cluster does not offer a feature yet", [("feature", feature.name), ("until", now.end)])
            } else if now == nil, before?.isCertain ?? false {
                node.logger.info("metadata", "the cluster offers a feature now", [("feature", feature.name)])
            }
        }
    }
}
