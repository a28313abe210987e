// Controller logic for finalized feature levels (KIP-584, KIP-778) and for unregistering controllers.
//
// Invariant: a request updates all of its features or none. A level must be supported by this controller and by every
// registered broker and controller.

package import Basics
import ClusterImage
import Configuration
package import KafkaProtocol

extension Controller {
    /// Handles UpdateFeatures. Every rejection is INVALID_UPDATE_VERSION with a message. `kraftVersion` is the current
    /// kraft.version, which is not stored in a metadata record: the caller upgrades it if the response has no error.
    /// `voters` are the metadata quorum's voters.
    package func updateFeatures(
        _ request: UpdateFeaturesRequest, kraftVersion: Int16 = 1, voters: [NodeId] = []
    ) -> ControllerResult<UpdateFeaturesResponse> {
        var records: [VersionedRecord] = []
        // A feature may depend on a level that the same request sets.
        let requested = Dictionary(request.featureUpdates.map { ($0.feature, $0.maxVersionLevel) }) { _, last in last }
        for update in request.featureUpdates {
            let isKraftVersion = update.feature == "kraft.version"
            let current = isKraftVersion ? kraftVersion : image.level(of: update.feature)
            if let reason = updateError(for: update, current: current, voters: voters)
                ?? missingDependency(of: update, requested: requested)
            {
                return ControllerResult(
                    response: UpdateFeaturesResponse {
                        $0.errorCode = .invalidUpdateVersion
                        $0.errorMessage =
                            """
                            The update failed for all features since the following feature had an error: Invalid \
                            update version \(update.maxVersionLevel) for feature \(update.feature). \(reason)
                            """
                    })
            }
            guard update.maxVersionLevel != current, !isKraftVersion else { continue }
            // Nothing maintains the eligible replicas at level 0, so they could lack records once it is raised again.
            if update.feature == Controller.elrFeatureName, update.maxVersionLevel == 0 {
                records.append(VersionedRecord(.clearElr(ClearElrRecord()), version: 0))
            }
            let record = FeatureLevelRecord {
                $0.name = update.feature
                $0.featureLevel = update.maxVersionLevel
            }
            records.append(VersionedRecord(.featureLevel(record), version: 0))
            if update.feature == Controller.elrFeatureName, update.maxVersionLevel > 0 {
                records += clusterWideMinIsrRecords
            }
        }
        let reply = UpdateFeaturesResponse {
            $0.errorMessage = nil
            $0.results = request.featureUpdates.map { update in
                UpdateFeaturesResponse.UpdatableFeatureResult {
                    $0.feature = update.feature
                    $0.errorMessage = "NONE"
                }
            }
        }
        return ControllerResult(records: request.validateOnly ? [] : records, response: reply)
    }

    static let elrFeatureName = "eligible.leader.replicas.version"
    /// The first `metadata.version` level that supports eligible leader replicas.
    private static let elrMetadataVersion: Int16 = 23

    /// Records that give the whole cluster one `min.insync.replicas`: with eligible leader replicas, all leaders and
    /// the controller must use the same value (KIP-966).
    private var clusterWideMinIsrRecords: [VersionedRecord] {
        let key = TopicKeys.minInsyncReplicas.name
        var records: [VersionedRecord] = []
        if image.configuration(.broker, name: "")[key] == nil {
            records.append(Controller.configRecord(.broker, name: "", key: key, value: node[key] ?? "1"))
        }
        for (resource, values) in image.configurations.sorted(by: { $0.key < $1.key })
        where resource.kind == .broker && !resource.name.isEmpty && values[key] != nil {
            records.append(Controller.configRecord(.broker, name: resource.name, key: key, value: nil))
        }
        return records
    }

    private func missingDependency(
        of update: UpdateFeaturesRequest.FeatureUpdateKey, requested: [String: Int16]
    ) -> String? {
        let name = "metadata.version"
        guard update.feature == Controller.elrFeatureName, update.maxVersionLevel > 0,
            requested[name] ?? image.level(of: name) < Controller.elrMetadataVersion
        else { return nil }
        return "\(update.feature) could not be set to \(update.maxVersionLevel) because it depends on \(name) level"
            + " \(Controller.elrMetadataVersion)"
    }

    /// The `metadata.version` levels that changed a record format. A downgrade must not cross any of them.
    private static let formatChangingLevels: Set<Int16> = [7, 8, 11, 13, 14, 15, 17, 23, 30, 32, 33]

    private func updateError(
        for update: UpdateFeaturesRequest.FeatureUpdateKey, current: Int16, voters: [NodeId]
    ) -> String? {
        let name = update.feature
        let requested = update.maxVersionLevel
        // Version 0 has only a flag, which allows a safe downgrade.
        let kind = update.allowDowngrade ? FeatureUpgrade.safeDowngrade : FeatureUpgrade(rawValue: update.upgradeType)
        guard let kind else { return "The controller does not support the given upgrade type." }
        if requested < 0 { return "A feature version cannot be less than 0." }
        guard let supported = SupportedFeatures.all.first(where: { $0.name == name })?.range else {
            return "Local controller \(node.nodeId) does not support this feature."
        }
        guard requested == 0 && supported.lowerBound == 0 || supported.contains(requested) else {
            return
                "Local controller \(node.nodeId) only supports versions \(supported.lowerBound)-\(supported.upperBound)"
        }
        if let reason = unsupportedReason(on: nodesNotSupporting(name, level: requested), level: requested)
            ?? unregisteredVoterError(voters)
        {
            return reason
        }
        if name == "kraft.version", requested < current { return "kraft.version cannot be downgraded." }
        if requested < current {
            if kind == .upgrade {
                return "Can't downgrade the version of this feature without setting the upgrade type to either safe or"
                    + " unsafe downgrade."
            }
            // At level 0, a partition with an empty ISR could only hold an unclean election.
            if name == Controller.elrFeatureName,
                image.topics.values.contains(where: { $0.partitions.values.contains { $0.inSync.isEmpty } })
            {
                return "Eligible leader replicas cannot be disabled while a partition has no in-sync replica."
            }
            if name == "metadata.version", !Controller.formatChangingLevels.isDisjoint(with: (requested + 1)...current)
            {
                return kind == .unsafeDowngrade
                    ? "Unsafe metadata downgrade is not supported in this version."
                    : "Refusing to perform the requested downgrade because it might delete metadata information."
            }
        }
        if requested > current, kind != .upgrade { return "Can't downgrade to a newer version." }
        return nil
    }

    /// The first level of `metadata.version` at which controllers register (KIP-919).
    private static let controllerRegistrationMetadataVersion: Int16 = 15

    /// Returns an error message if a voter has not registered, because its supported features are then unknown.
    private func unregisteredVoterError(_ voters: [NodeId]) -> String? {
        guard image.level(of: "metadata.version") >= Controller.controllerRegistrationMetadataVersion else {
            return nil
        }
        let missing = voters.sorted().first { $0.rawValue != node.nodeId && image.controllers[$0] == nil }
        return missing.map { "Controller \($0) has not registered, so it is unknown whether it supports this feature." }
    }

    /// Returns the registered nodes that do not support `level`, sorted by id.
    private func nodesNotSupporting(_ feature: String, level: Int16) -> [String] {
        guard level > 0, feature != "kraft.version" else { return [] }
        let brokers = image.brokers.values.sorted { $0.id < $1.id }
            .filter { !($0.features[feature]?.contains(level) ?? false) }
        let controllers = image.controllers.sorted { $0.key < $1.key }.filter { _, record in
            !record.features.contains {
                $0.name == feature && $0.minSupportedVersion <= level && level <= $0.maxSupportedVersion
            }
        }
        return brokers.map { "Broker \($0.id)" } + controllers.map { "Controller \($0.key)" }
    }

    private func unsupportedReason(on nodes: [String], level: Int16) -> String? {
        nodes.first.map { "\($0) does not support version \(level) of this feature." }
    }

    /// Handles UnregisterController (KIP-1073).
    package func unregisterController(_ controller: NodeId) -> ControllerResult<UnregisterControllerResponse> {
        guard image.controllers[controller] != nil else {
            return ControllerResult(
                response: UnregisterControllerResponse {
                    $0.errorCode = .controllerIdNotRegistered
                    $0.errorMessage = "Controller ID \(controller) is not currently registered."
                })
        }
        let record = UnregisterControllerRecord { $0.controllerId = controller.rawValue }
        return ControllerResult(
            records: [VersionedRecord(.unregisterController(record), version: 0)],
            response: UnregisterControllerResponse { $0.errorMessage = "" })
    }
}

/// The kind of change that a request allows (KIP-778).
private enum FeatureUpgrade: Int8 {
    case upgrade = 1
    case safeDowngrade = 2
    case unsafeDowngrade = 3
}
