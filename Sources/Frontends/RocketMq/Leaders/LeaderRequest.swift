// An operation that only a partition's leader or a coordinator can perform. The same code serves this node's clients and
// those of other nodes. The messages are in `Protocol/rocketmq`.

import Basics
import CoordinatorKit
import CoordinatorRuntime
import KafkaProtocol
import Peers
import Remoting
import ReplicaManagement

protocol LeaderRequest: Message, Sendable {
    associatedtype Reply: Message & Sendable
    typealias Completion = (Result<Reply, LeaderError>) -> Void

    /// Identifies the request between brokers. It must never change.
    static var tag: UInt8 { get }
    /// Whether serving the request twice does no harm.
    static var isRepeatable: Bool { get }
    var destination: LeaderDestination { get }

    /// The sender has checked the client's permissions.
    func serve(on frontend: LoopRocketMq, completion: @escaping Completion)
}

extension LeaderRequest {
    static var isRepeatable: Bool { true }
}

enum LeaderDestination {
    case partition(Uuid, Int32)
    case coordinator(of: String, in: CoordinatorTopic)
}

enum LeaderError: Error, Sendable {
    /// Nothing has happened, and another attempt may succeed.
    case notServed(String)
    /// The request may have taken effect.
    case unknownOutcome(String)
    case refused(Refusal)

    init(_ error: PartitionError) {
        self =
            error == .damage
            ? .refused(Refusal(.error, reason: "the log is damaged; run martlet cluster health"))
            : .notServed("the queue is unavailable: \(error.code.message)")
    }

    init(_ error: CoordinatorError) { self = .unknownOutcome("the coordinator is unavailable: \(error.code.message)") }

    var refusal: Refusal {
        switch self {
        case .notServed(let reason), .unknownOutcome(let reason): Refusal(.unavailable, reason: reason)
        case .refused(let refusal): refusal
        }
    }
}
