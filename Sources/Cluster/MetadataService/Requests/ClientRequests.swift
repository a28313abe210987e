// Handlers for clients' topic and partition admin requests on the active controller. Any broker accepts these requests
// and forwards them in an Envelope (KIP-590). The response is sent once all loops on the controller's node have applied
// the change.

import Authorization
import Basics
import Controller
import Environment
package import KafkaProtocol

extension MetadataDriver {
    /// Runs `decide` on the controller. `completion` runs when the records are committed and visible on this node.
    func submitClientRequest<Reply>(
        _ decide: (inout Controller) -> ControllerResult<Reply>,
        completion: @escaping (Result<Reply, MetadataFailure>) -> Void
    ) {
        submit(decide) { result in
            guard case .success = result else { return completion(result) }
            self.whenVisible { completion(result) }
        }
    }
}

// MARK: Topics

extension CreateTopicsRequest: ControllerRequest {
    package func handle(on driver: MetadataDriver, by requester: Requester, completion: @escaping Completion) {
        driver.submitClientRequest(
            by: requester, refusingFrom: 6,
            decide: {
                $0.createTopics(
                    self, replicaLimits: driver.replicaLimits, wallClock: driver.environment.clock.wallClock, quota: $1)
            },
            completion: completion)
    }

    package func errorResponse(_ code: ErrorCode) -> Response {
        Response {
            $0.topics = topics.map { .init(refusing: $0, code, isExplained: true) }
        }
    }

    package static func errorCodes(in response: Response) -> [ErrorCode] { response.topics.map(\.errorCode) }
}

extension DeleteTopicsRequest: ControllerRequest {
    package func handle(on driver: MetadataDriver, by requester: Requester, completion: @escaping Completion) {
        driver.submitClientRequest(
            by: requester, refusingFrom: 5, decide: { $0.deleteTopics(self, quota: $1) }, completion: completion)
    }

    package static func errorCodes(in response: Response) -> [ErrorCode] { response.responses.map(\.errorCode) }
}

extension CreatePartitionsRequest: ControllerRequest {
    package func handle(on driver: MetadataDriver, by requester: Requester, completion: @escaping Completion) {
        driver.submitClientRequest(
            by: requester, refusingFrom: 3,
            decide: { $0.createPartitions(self, replicaLimits: driver.replicaLimits, quota: $1) },
            completion: completion)
    }

    package func errorResponse(_ code: ErrorCode) -> Response {
        Response {
            $0.results = topics.map { .init(refusing: $0, code, isExplained: true) }
        }
    }

    package static func errorCodes(in response: Response) -> [ErrorCode] { response.results.map(\.errorCode) }
}

// MARK: Partitions

extension ElectLeadersRequest: ControllerRequest {
    package func handle(on driver: MetadataDriver, by _: Requester, completion: @escaping Completion) {
        driver.submitClientRequest({ $0.electLeaders(self) }, completion: completion)
    }

    /// Repeats the error for each partition, because version 0 has no top-level error field.
    package func errorResponse(_ code: ErrorCode) -> Response {
        Response {
            $0.errorCode = code
            $0.replicaElectionResults = (topicPartitions ?? []).map { .init(refusing: $0, code, isExplained: true) }
        }
    }

    package static func errorCodes(in response: Response) -> [ErrorCode] {
        [response.errorCode] + response.replicaElectionResults.flatMap(\.partitionResult).map(\.errorCode)
    }
}

extension AlterPartitionReassignmentsRequest: ControllerRequest {
    package func handle(on driver: MetadataDriver, by _: Requester, completion: @escaping Completion) {
        driver.submitClientRequest(
            { $0.alterReassignments(self, replicaLimits: driver.replicaLimits) }, completion: completion)
    }

    /// Repeats the error for each partition.
    package func errorResponse(_ code: ErrorCode) -> Response {
        Response {
            $0.errorCode = code
            $0.errorMessage = code.message
            $0.responses = topics.map { .init(refusing: $0, code, isExplained: true) }
        }
    }

    package static func errorCodes(in response: Response) -> [ErrorCode] { [response.errorCode] }
}

extension ListPartitionReassignmentsResponse: ResponseWithErrorCode {}

extension ListPartitionReassignmentsRequest: ControllerRequest {
    package func handle(on driver: MetadataDriver, by _: Requester, completion: @escaping Completion) {
        driver.submitClientRequest({ ControllerResult(response: $0.listReassignments(self)) }, completion: completion)
    }
}
