// Locks and unlocks the queues of an ordered consumer, at the coordinator of its group.

import Basics
import Bytes
import KafkaProtocol
import Peers
import Remoting

enum LockHandler {
    static func handle(_ call: RemotingCall) throws(Refusal) {
        let body = try LockRequest(call.request.body)
        let group = try GroupName(body.group)
        try call.requireRead(on: group)
        // The client treats a queue that is missing from the response as locked by another.
        let queues = body.queues.compactMap { queue -> (MessageQueue, WireTopic)? in
            guard let topic = try? WireTopic(queue.topic), let count = try? topic.queueCount(in: call.view),
                (0..<count).contains(Int(queue.queue))
            else { return nil }
            return (queue, topic)
        }
        var request = RocketMqLock()
        request.groupId = group.id
        request.clientId = body.clientId
        request.isRelease = call.code == .unlockQueues
        request.queues = queues.map { queue, topic in
            RocketMqLock.Queue {
                $0.topic = topic.storedName
                $0.partition = queue.queue
            }
        }
        let respond = call.then { (reply: RocketMqLocked) in
            let granted = reply.indices.map(Int.init).filter(queues.indices.contains).map { queues[$0].0.json }
            call.respond(body: Json.object([("lockOKMQSet", .array(granted))]).bytes)
        }
        guard request.isRelease else {
            return call.frontend.leaders.send(request, until: call.retryDeadline, completion: respond)
        }
        // The next owner must find this one's offsets. The release is sent only once, because a late one could end the
        // client's next lock.
        call.session.commits.whenSettled(group) { _ in
            call.frontend.leaders.attempt(request) { respond($0.mapError(\.refusal)) }
        }
    }
}

extension RocketMqLock: LeaderRequest {
    static let tag: UInt8 = 7

    var destination: LeaderDestination { .coordinator(of: groupId, in: .rocketMq) }

    func serve(on frontend: LoopRocketMq, completion: @escaping (Result<RocketMqLocked, LeaderError>) -> Void) {
        frontend.coordinate(groupId) { [hasSession = frontend.hasSession] core, token, moment in
            core.lock(self, hasSession: hasSession, token: token, moment: moment)
        } completion: { (result: Result<[Int32]?, LeaderError>) in
            let full = Refusal(.unavailable, reason: "the coordinator already has \(QueueLocks.maxCount) queue locks")
            completion(
                result.flatMap { granted in
                    granted.map { indices in .success(RocketMqLocked { $0.indices = indices }) }
                        ?? .failure(.refused(full))
                })
        }
    }
}
