// Changes to AMQP definitions, which are stored as key-value pairs in the cluster metadata. Brokers interpret the
// definitions; the controller only serializes the changes from all brokers. The IncrementalAlterConfigs operations
// mean:
//
//     set        put
//     append     put if absent
//     delete     remove
//     subtract   remove if the current value matches

package import Basics
package import ClusterImage
import Configuration
import KafkaProtocol

extension Controller {
    /// Applies definition changes atomically. A named resource instead creates a queue's topic with the given settings.
    package mutating func alterAmqpDefinitions(_ resource: ResourceChange, replicaLimits: [NodeId: Int])
        -> ControllerResult<
            ResourceResult
        >
    {
        var decision = ControllerResult(
            response: ResourceResult(type: resource.type, name: resource.name, code: .none, message: nil))
        do throws(ApiError) {
            // Apache Kafka voters omit unknown settings from their snapshots.
            if let blockers = blockedFeatures[.topicSettings],
                resource.changes.contains(where: { [.set, .append].contains($0.operation) })
            {
                throw ApiError(
                    .policyViolation,
                    message: """
                        nothing can be declared until \(blockers.enablingCondition): some nodes would not persist \
                        AMQP definitions
                        """)
            }
            decision.records =
                try resource.name.isEmpty
                ? records(resource.changes) : createQueue(resource, replicaLimits: replicaLimits)
            if let error = decision.batchSizeError() { throw error }
        } catch {
            decision.records = []
            decision.response.code = error.code
            decision.response.message = error.message
        }
        return decision
    }

    /// Returns the record that stores the cluster's `GuestPolicy`, if `records` are the first to change AMQP
    /// definitions under this release. The policy is derived from the definitions before the change, so later changes
    /// cannot alter it.
    package func guestPolicyRecords(for records: [VersionedRecord]) -> [VersionedRecord] {
        let key = GuestPolicy.definitionKey
        guard records.contains(where: changesAmqpDefinitions), image.amqpDefinition(key) == nil else { return [] }
        return [
            MetadataKeyValueStore.amqpDefinitions.record(key: key, value: image.guestPolicy.rawValue)
        ]
    }

    private func changesAmqpDefinitions(_ record: VersionedRecord) -> Bool {
        switch record.record {
        case .config(let change):
            MetadataKeyValueStore(owning: change.resourceName) == .amqpDefinitions
                || change.name == QueueConfiguration.declarationKey
        case .removeTopic(let removal): image.topics[removal.topicId].map { queue($0.name).isDeclared } ?? false
        default: false
        }
    }

    private func records(_ changes: [ConfigurationChange]) throws(ApiError) -> [VersionedRecord] {
        var records: [VersionedRecord] = []
        var changed = [String: String?]()
        for change in changes {
            guard change.key != StoredDefinitions.deleteTopicKey else {
                let tokens = (change.value ?? "").split(separator: " ").map(String.init)
                if changed.updateValue(nil, forKey: tokens.first ?? "") == nil { records += try deleteQueue(tokens) }
                continue
            }
            guard max(change.key.utf8.count, change.value?.utf8.count ?? 0) <= Int(Int16.max) else {
                throw ApiError(
                    .invalidConfig,
                    message: "the definition exceeds the limit of \(Int16.max) bytes; use fewer arguments")
            }
            let before = changed[change.key] ?? image.amqpDefinition(change.key)
            let after: String? =
                switch change.operation {
                case .set: change.value
                case .append: before ?? change.value
                case .delete: nil
                case .subtract: before == change.value ? nil : before
                case nil: throw ApiError(.invalidRequest)
                }
            guard after != before else { continue }
            changed[change.key] = .some(after)
            records.append(
                MetadataKeyValueStore.amqpDefinitions.record(key: change.key, value: after))
        }
        return records
    }

    /// An existing topic is not an error: the broker then checks whether it matches the declared queue.
    private mutating func createQueue(_ resource: ResourceChange, replicaLimits: [NodeId: Int]) throws(ApiError)
        -> [VersionedRecord]
    {
        guard image.topicIds[resource.name] == nil else { return [] }
        let settings = resource.changes.map { ($0.key, $0.value) }
        guard settings.contains(where: { $0.0 == QueueConfiguration.declarationKey }) else {
            throw ApiError(.invalidRequest)
        }
        var topic = CreateTopicsRequest.CreatableTopic()
        topic.name = resource.name
        topic.numPartitions = 1
        topic.replicationFactor = -1
        topic.configs = settings.map { key, value in
            CreateTopicsRequest.CreatableTopicConfig {
                $0.name = key
                $0.value = value
            }
        }
        let decision = createTopics(CreateTopicsRequest { $0.topics = [topic] }, replicaLimits: replicaLimits)
        if let result = decision.response.topics.first, result.errorCode.isError {
            throw ApiError(result.errorCode, message: result.errorMessage)
        }
        return decision.records
    }

    /// Deletes a queue's topic. `tokens` holds the topic ID and, optionally, the leader epoch that must still be
    /// current.
    private func deleteQueue(_ tokens: [String]) throws(ApiError) -> [VersionedRecord] {
        guard let topic = tokens.first.flatMap({ Uuid($0) }).flatMap({ image.topics[$0] }),
            tokens.count == 1 || topic.partitions[0].map({ "\($0.leaderEpoch.rawValue)" }) == tokens[1]
        else { return [] }
        guard queue(topic.name).isQueue || queue(topic.name).isDeclared else { throw ApiError(.invalidRequest) }
        let decision = deleteTopics(DeleteTopicsRequest { $0.topicNames = [topic.name] })
        if let result = decision.response.responses.first, result.errorCode.isError {
            throw ApiError(result.errorCode, message: result.errorMessage)
        }
        return decision.records
    }
}
