// Finds a message by its position.

import Acl
import Basics
import Bytes
import ClusterImage
import Records
import Remoting
import ReplicaManagement

enum LookupHandler {
    /// Only 5.x clients name the topic.
    static func view(_ call: RemotingCall) throws(Refusal) {
        let position = Position(rawValue: try call.fields.integer("offset"))
        let named = call.fields["topic"].flatMap { try? WireTopic($0) }
        let candidates =
            named.map { [$0] }
            ?? call.view.byId.values.filter { position.matches($0.id) }.compactMap { WireTopic(stored: $0.name) }
            .filter(call.mayDescribe)
        try call.requireFetchQuota()
        try call.lookUp(position, among: candidates) { source, record in
            let body = DeliveredMessage.encode([source.message(record)])
            call.chargeDelivered(body.count)
            call.respond(body: body)
        }
    }
}

extension RemotingCall {
    /// Refuses the request unless the position fits exactly one of the topics, the client may read that, and the message
    /// still exists.
    func lookUp(_ position: Position, among topics: [WireTopic], found: @escaping (MessageSource, Record) -> Void)
        throws(Refusal)
    {
        let matches = topics.compactMap { topic -> MessageSource? in
            guard topic.isRetries == position.isRetry,
                let partition = try? topic.locate(queue: position.partition, in: view),
                position.matches(partition.topicId)
            else { return nil }
            return MessageSource(topic: topic, partition: partition, storeHost: session.storeHost)
        }
        let notFound = Refusal(.error, reason: "there is no message at the position \(position.rawValue)")
        guard let source = matches.first, let offset = position.offset else { throw notFound }
        guard matches.count == 1 else {
            throw Refusal(.error, reason: "the position \(position.rawValue) fits several topics")
        }
        try require(.read, on: source.topic)
        // The request is small, but its record may be large. This lets a connection have 16 lookups in progress.
        charge(64 << 10)
        lookUp(
            offset, in: source.partition,
            completion: then { record throws(Refusal) in
                guard let record, record.offset == offset else { throw notFound }
                found(source, record)
            })
    }
}
