import Basics
import ClusterImage
import Configuration
import Controller
import KafkaProtocol
import Testing

/// Tests UpdateFeatures validation and behavior that depends on feature levels.
@Suite struct FeatureTests {
    private let errorPrefix = "The update failed for all features since the following feature had an error: "

    /// A controller with a broker that registered with this release's features.
    private func controller() throws -> Controller {
        var controller = Controller(image: ClusterImage(clusterId: "c"), node: try NodeConfiguration([]), seed: 1)
        let broker = BrokerDescription(
            id: NodeId(1), incarnation: Uuid(high: 1, low: 1), endpoints: [], rack: nil, directories: [])
        let endpoint = RegisterControllerRecord.ControllerEndpoint { $0.name = "CONTROLLER" }
        let records =
            SupportedFeatures.bootstrapRecords
            + controller.registerController(id: NodeId(1), incarnation: Uuid(high: 1, low: 1), endpoints: [endpoint])
            + controller.register(broker, epoch: Offset(3))
        for (index, record) in records.enumerated() { controller.replay(record.record, at: Offset(Int64(index))) }
        return controller
    }

    private func update(_ name: String, _ level: Int16, _ upgradeType: Int8 = 1, validateOnly: Bool = false)
        -> UpdateFeaturesRequest
    {
        UpdateFeaturesRequest {
            $0.validateOnly = validateOnly
            $0.featureUpdates = [
                UpdateFeaturesRequest.FeatureUpdateKey {
                    $0.feature = name
                    $0.maxVersionLevel = level
                    $0.upgradeType = upgradeType
                }
            ]
        }
    }

    @Test func `eligible leader replicas cannot be disabled while a partition depends on them`() throws {
        var cluster = try ReplicatedCluster()
        try cluster.create([[1]])
        let request = update("eligible.leader.replicas.version", 0, 2)
        cluster.fence(1)
        #expect(cluster.controller.updateFeatures(request).response.errorCode == .invalidUpdateVersion)
        cluster.start(1)
        #expect(cluster.controller.updateFeatures(request).response.errorCode == .none)
    }

    @Test func `disabling eligible leader replicas clears them`() throws {
        var cluster = try ReplicatedCluster()
        try cluster.create([[1, 2]], ["min.insync.replicas": "2"])
        cluster.fence(2)
        #expect(try cluster.partition().eligibleLeaders == ids(2))
        cluster.commit(cluster.controller.updateFeatures(update("eligible.leader.replicas.version", 0, 2)).records)
        #expect(try cluster.partition().eligibleLeaders.isEmpty)
    }

    @Test func `a feature can be downgraded where allowed and upgraded again`() throws {
        var controller = try controller()
        for (level, upgradeType) in [(Int16(0), Int8(2)), (1, 1)] {
            let decision = controller.updateFeatures(update("group.version", level, upgradeType))
            #expect(decision.response.errorCode == .none && decision.response.results.map(\.errorMessage) == ["NONE"])
            #expect(decision.records.count == 1)
            for record in decision.records { controller.replay(record.record, at: Offset(100)) }
            #expect(controller.image.level(of: "group.version") == level)
        }
        #expect(controller.updateFeatures(update("group.version", 1)).records.isEmpty)
        #expect(controller.updateFeatures(update("group.version", 0, 2, validateOnly: true)).records.isEmpty)
    }

    @Test func `kraft.version can only be upgraded and is not a metadata record`() throws {
        let controller = try controller()
        let raised = controller.updateFeatures(update("kraft.version", 1), kraftVersion: 0)
        #expect(raised.response.errorCode == .none && raised.records.isEmpty)
        let lowered = controller.updateFeatures(update("kraft.version", 0, 2), kraftVersion: 1)
        #expect(lowered.response.errorCode == .invalidUpdateVersion)
        #expect(controller.updateFeatures(update("kraft.version", 1), kraftVersion: 1).response.errorCode == .none)
    }

    @Test func `error messages match Kafka's`() throws {
        let controller = try controller()
        let id = controller.node.nodeId
        let cases: [(UpdateFeaturesRequest, String)] = [
            (
                update("group.version", 0),
                "Invalid update version 0 for feature group.version. Can't downgrade the version of this feature without "
                    + "setting the upgrade type to either safe or unsafe downgrade."
            ),
            (
                update("no.such", 1),
                "Invalid update version 1 for feature no.such. Local controller \(id) does not support this feature."
            ),
            (
                update("group.version", 9),
                "Invalid update version 9 for feature group.version. Local controller \(id) only supports versions 0-1"
            ),
            (
                update("metadata.version", 20, 2),
                "Invalid update version 20 for feature metadata.version. Refusing to perform the requested downgrade "
                    + "because it might delete metadata information."
            ),
        ]
        for (request, text) in cases {
            let reply = controller.updateFeatures(request).response
            #expect(reply.errorCode == .invalidUpdateVersion && reply.errorMessage == errorPrefix + text)
            #expect(reply.results.isEmpty)
        }
    }

    @Test func `enabling ELR replaces per-broker min ISR settings with a cluster-wide value`() throws {
        var controller = try controller()
        func replay(_ records: [VersionedRecord]) {
            for record in records { controller.replay(record.record, at: controller.image.endOffset) }
        }
        let name = "eligible.leader.replicas.version"
        replay(controller.updateFeatures(update(name, 0, 2)).records)
        for broker in ["1", "2"] {
            let change = ConfigRecord {
                $0.resourceType = 4
                $0.resourceName = broker
                $0.name = "min.insync.replicas"
                $0.value = "3"
            }
            replay([VersionedRecord(.config(change), version: 0)])
        }
        replay(controller.updateFeatures(update(name, 1)).records)
        let minimums = ["", "1", "2"].map { controller.image.configuration(.broker, name: $0)["min.insync.replicas"] }
        #expect(minimums == ["1", nil, nil])
    }

    @Test func `metadata.version downgrades must be lossless, and ELR requires its level`() throws {
        var controller = try controller()
        func level(_ level: Int16) {
            let record = FeatureLevelRecord {
                $0.name = "metadata.version"
                $0.featureLevel = level
            }
            controller.replay(.featureLevel(record), at: controller.image.endOffset)
        }
        for (from, to, isAllowed) in [
            (29, 25, true), (29, 23, true), (29, 22, false), (30, 29, false), (33, 32, false),
        ] {
            level(Int16(from))
            let decision = controller.updateFeatures(update("metadata.version", Int16(to), 2))
            #expect(
                decision.response.errorCode.isError != isAllowed && decision.records.isEmpty != isAllowed,
                "\(from) to \(to)")
        }
        level(22)
        let reply = controller.updateFeatures(update("eligible.leader.replicas.version", 1)).response
        #expect(
            reply.errorMessage?.hasSuffix(
                "eligible.leader.replicas.version could not be set to 1 because it depends on metadata.version level 23"
            ) ?? false)
        var both = update("metadata.version", 23)
        both.featureUpdates += update("eligible.leader.replicas.version", 1).featureUpdates
        #expect(!controller.updateFeatures(both).response.errorCode.isError)
    }

    @Test func `an unregistered voter blocks all feature updates`() throws {
        let reply = try controller().updateFeatures(update("group.version", 0, 2), voters: [NodeId(1), NodeId(3)])
            .response
        #expect(
            reply.errorMessage?.hasSuffix(
                "Controller 3 has not registered, so it is unknown whether it supports this feature.")
                ?? false)
    }

    @Test func `a level unsupported by a registered node fails the whole request`() throws {
        var controller = try controller()
        let old = RegisterControllerRecord { $0.controllerId = 7 }
        for decided in [controller.updateFeatures(update("group.version", 0, 2))] {
            for record in decided.records { controller.replay(record.record, at: Offset(100)) }
        }
        controller.replay(.registerController(old), at: Offset(101))
        var request = update("group.version", 1)
        request.featureUpdates.insert(update("share.version", 1, 2).featureUpdates[0], at: 0)
        let decision = controller.updateFeatures(request)
        #expect(decision.response.errorCode == .invalidUpdateVersion && decision.records.isEmpty)
        let unregistered = controller.unregisterController(NodeId(7))
        #expect(unregistered.response.errorCode == .none)
        for record in unregistered.records { controller.replay(record.record, at: Offset(102)) }
        #expect(controller.updateFeatures(request).records.count == 2)
        let unknown = controller.unregisterController(NodeId(7)).response
        #expect(unknown.errorCode == .controllerIdNotRegistered)
        #expect(unknown.errorMessage == "Controller ID 7 is not currently registered.")
    }

    @Test(arguments: [(Int16(31), ErrorCode.unsupportedVersion), (32, .none)])
    func `CIDR ACLs require their metadata.version`(level: Int16, code: ErrorCode) throws {
        var controller = try controller()
        let record = FeatureLevelRecord {
            $0.name = "metadata.version"
            $0.featureLevel = level
        }
        controller.replay(.featureLevel(record), at: controller.image.endOffset)
        let acl = CreateAclsRequest.AclCreation {
            $0.resourceType = 2
            $0.resourceName = "t"
            $0.resourcePatternType = 3
            $0.principal = "User:anna"
            $0.host = "10.0.0.0/8"
            $0.operation = 3
            $0.permissionType = 3
        }
        #expect(
            controller.createAcls(CreateAclsRequest { $0.creations = [acl] }).response.results.map(\.errorCode)
                == [code])
    }
}
