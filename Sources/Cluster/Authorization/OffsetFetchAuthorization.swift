// Authorization of OffsetFetch, which covers one group before version 8 and several from then on. Also converts between
// the two forms.

import Acl
import Basics
import ClusterImage
package import KafkaProtocol

extension OffsetFetchRequest: AuthorizableRequest {
    package mutating func restrict(to access: ClientAccess, form: AuthorizationContext) -> AuthorizationOutcome<
        OffsetFetchResponse
    > {
        form.version >= 8 ? restrictGroups(to: access) : restrictGroup(to: access, version: form.version)
    }

    // MARK: Multiple groups (version 8 and later)

    private mutating func restrictGroups(to access: ClientAccess) -> AuthorizationOutcome<OffsetFetchResponse> {
        typealias Group = OffsetFetchResponse.OffsetFetchResponseGroup
        let deniedGroups = groups.removeDenied { access.allows(.describe, type: .group, name: $0.groupId) }.map {
            group in
            Group {
                $0.groupId = group.groupId
                $0.errorCode = .groupAuthorizationFailed
            }
        }
        var denied: [String: [OffsetFetchResponse.OffsetFetchResponseTopics]] = [:]
        var groupsRequestingAllTopics: Set<String> = []
        for index in groups.indices {
            let id = groups[index].groupId
            if groups[index].topics == nil { groupsRequestingAllTopics.insert(id) }
            let topics =
                groups[index].topics?.removeDenied { access.allows(.describe, topic: $0.name, id: $0.topicId) } ?? []
            denied[id, default: []] += topics.map { .init(refusing: $0, .topicAuthorizationFailed) }
        }
        return .filtered { response in
            for index in response.groups.indices where !response.groups[index].errorCode.isError {
                let id = response.groups[index].groupId
                // A request for all topics returns only those that the client may describe.
                if groupsRequestingAllTopics.contains(id) {
                    response.groups[index].topics.removeAll { topic in
                        let name = topic.topicId == .zero ? topic.name : access.image.topics[topic.topicId]?.name ?? ""
                        return !access.allows(.describe, type: .topic, name: name, isListing: true)
                    }
                }
                response.groups[index].topics += denied[id] ?? []
            }
            response.groups += deniedGroups
        }
    }

    // MARK: Single group (before version 8)

    private mutating func restrictGroup(to access: ClientAccess, version: Int16) -> AuthorizationOutcome<
        OffsetFetchResponse
    > {
        guard access.allows(.describe, type: .group, name: groupId) else {
            return .denied(
                OffsetFetchResponse(only: .error(onlyGroup, code: .groupAuthorizationFailed), version: version))
        }
        guard topics != nil else {
            return .filtered { response in
                response.topics.removeAll { !access.allows(.describe, type: .topic, name: $0.name, isListing: true) }
            }
        }
        var denied = self
        denied.topics = topics?.removeDenied { access.allows(.describe, type: .topic, name: $0.name) }
        guard denied.topics?.isEmpty == false else { return .none }
        let response = OffsetFetchResponse(
            only: .error(denied.onlyGroup, code: .topicAuthorizationFailed), version: version)
        return .filtered { $0.topics += response.topics }
    }

    /// The single group of a request before version 8, converted to the multi-group form.
    package var onlyGroup: OffsetFetchRequestGroup {
        OffsetFetchRequestGroup {
            $0.groupId = groupId
            $0.topics = topics.map { topics in
                topics.map { topic in
                    OffsetFetchRequestTopics {
                        $0.name = topic.name
                        $0.partitionIndexes = topic.partitionIndexes
                    }
                }
            }
        }
    }
}

extension OffsetFetchResponse {
    /// The first version with a group-level error code.
    private static let firstVersionWithGroupError: Int16 = 2

    /// Creates a single-group response, for versions before 8.
    package init(only group: OffsetFetchResponseGroup, version: Int16) {
        self.init {
            $0.errorCode = version >= OffsetFetchResponse.firstVersionWithGroupError ? group.errorCode : .none
            $0.topics = group.topics.map { topic in
                OffsetFetchResponseTopic {
                    $0.name = topic.name
                    $0.partitions = topic.partitions.map { partition in
                        OffsetFetchResponsePartition {
                            $0.partitionIndex = partition.partitionIndex
                            $0.committedOffset = partition.committedOffset
                            $0.committedLeaderEpoch = partition.committedLeaderEpoch
                            $0.metadata = partition.metadata
                            $0.errorCode = partition.errorCode
                        }
                    }
                }
            }
        }
    }
}

extension OffsetFetchResponse.OffsetFetchResponseGroup {
    /// A group-level error. Each requested partition gets `partitionCode`, which defaults to the same code.
    package static func error(
        _ requested: OffsetFetchRequest.OffsetFetchRequestGroup, code: ErrorCode, partitionCode: ErrorCode? = nil
    ) -> Self {
        Self {
            $0.groupId = requested.groupId
            $0.errorCode = code
            $0.topics = (requested.topics ?? []).map { .init(refusing: $0, partitionCode ?? code) }
        }
    }
}
