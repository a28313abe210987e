// The definitions of AMQP for `martlet amqp`, as a resource that only Martlet has (Docs/decisions/0006). Each entry is named after a list of
// RabbitMQ's definitions, with a number if it is described, and has an object of JSON.

import Access
import Amqp
import Authorization
import Metadata
import Serving
import WireProtocol

enum AmqpDefinitions {
    static func explain(_ names: [String], _ call: Call, _ completion: @escaping ([String: Explanations.Result]) -> Void) {
        let (view, replicas) = (call.shard.view, call.shard.replicas)
        call.runOnPool({ DefinitionDocument.entries(view, replicas) }) { found in
            let entries = found.enumerated().map { (name: "\($1.list).\($0)", value: $1.object) }
            // One answer only: a request may name the resource many times.
            completion(names.first.map { [$0: Explanations.result(DescribeConfigsRequest.amqpType, $0, entries)] } ?? [:])
        }
    }

    /// Returns false if the request is about something else. No client writes definitions as the metadata have them.
    static func change(_ request: IncrementalAlterConfigsRequest, _ call: Call) -> Bool {
        guard call.context.origin.kind == .broker, request.resources.count == 1, !request.validateOnly,
            case let resource = request.resources[0], resource.resourceType == DescribeConfigsRequest.amqpType
        else { return false }
        guard call.access?.allows(.alterConfigs, .cluster) ?? true else {
            call.answer(request.errorResponse(.clusterAuthorizationFailed))
            return true
        }
        let (view, replicas) = (call.shard.view, call.shard.replicas)
        call.runOnPool {
            Result { () throws(DefinitionDocument.Problem) in try DefinitionDocument.request(resource.configs, view, replicas) }
        } then: { translated in
            switch translated {
            case .success(let change): ControllerHandler.forward(change, for: call) { call.answer($0) }
            case .failure(let problem):
                var response = request.errorResponse(.invalidConfig)
                response.responses[0].errorMessage = problem.text
                call.answer(response)
            }
        }
        return true
    }
}
