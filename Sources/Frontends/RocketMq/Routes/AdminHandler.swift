// The few administrative requests that applications and connectors send through `rocketmq-tools`.

import Acl
import Basics
import Bytes
import ClusterImage
import DataPath
import KafkaProtocol
import MetadataService
import Remoting
import ReplicaManagement

enum AdminHandler {
    private static let readAndWrite = 6

    /// Also adds queues to an existing topic. Clients send the request to every broker in the route.
    static func createTopic(_ call: RemotingCall) throws(Refusal) {
        let topic = try WireTopic(try call.fields.text("topic"))
        let count: Int32 = try call.fields.integer("writeQueueNums")
        guard (1...WireTopic.maxQueueCount).contains(Int(count)) else {
            throw Refusal(.error, reason: "a topic must have 1 to \(WireTopic.maxQueueCount) queues")
        }
        guard try call.fields.integer("readQueueNums", default: count) == count,
            try call.fields.integer("perm", default: readAndWrite) & readAndWrite == readAndWrite
        else {
            throw Refusal(.error, reason: "all queues of a topic are readable and writable; restrict access with ACLs")
        }
        _ = try topic.find(in: call.view)
        try call.create(
            topic, queueCount: count,
            completion: call.then { existing throws(Refusal) in try resize(existing, of: topic, to: count, for: call) })
    }

    private static func resize(_ existing: TopicView, of topic: WireTopic, to count: Int32, for call: RemotingCall)
        throws(Refusal)
    {
        let current = existing.image.partitions.count
        guard current != count, topic.kind == .ordinary else { return call.respond() }
        guard current < count else {
            throw Refusal(.error, reason: "the topic \(topic.wireName) has \(current) queues, and none can be removed")
        }
        try call.require(.alter, on: topic)
        let request = CreatePartitionsRequest {
            $0.topics = [
                CreatePartitionsRequest.CreatePartitionsTopic {
                    $0.name = existing.name
                    $0.count = count
                    $0.assignments = nil
                }
            ]
        }
        let client = call.requestingClient(for: CreatePartitionsRequest.self)
        call.frontend.node.sendToController(request, of: client, timeout: .seconds(10), on: call.session.loop) {
            let result = (try? $0.get())?.results.first
            let code = result?.errorCode ?? .requestTimedOut
            // The client's request to another broker has added the queues already.
            guard code != .none, code != .invalidPartitions else { return call.respond() }
            call.refuse(Refusal(code, creating: topic.wireName, message: result?.errorMessage))
        }
    }

    /// A group exists from its first commit, and its consumers bring their own settings.
    static func createGroup(_ call: RemotingCall) throws(Refusal) {
        try call.requireRead(on: try GroupName(try Json(requestBody: call.request.body).name("groupName")))
        call.respond()
    }

    static func topicOffsets(_ call: RemotingCall) throws(Refusal) {
        let topic = try WireTopic(try call.fields.text("topic"))
        try call.require(.describe, on: topic)
        guard let found = try topic.find(in: call.view) else { throw topic.missing }
        respond(to: call, queues: found.image.partitions.keys.sorted().map { (topic, $0) }) { _, offsets in
            [
                ("minOffset", .int(offsets.startOffset)), ("maxOffset", .int(offsets.endOffset)),
                ("lastUpdateTimestamp", .int(0)),
            ]
        }
    }

    /// Lists all queues of the named topic, or else of each topic for which the group has an offset.
    static func groupOffsets(_ call: RemotingCall) throws(Refusal) {
        let group = try GroupName(try call.fields.text("consumerGroup"))
        try call.requireRead(on: group)
        var named: WireTopic?
        if let name = call.fields["topic"], !name.isEmpty { named = try WireTopic(name) }
        if let named { try call.require(.describe, on: named) }
        let respondWithOffsets = call.then { (committed: RocketMqCommitted) in
            let offsets = Dictionary(committed.offsets.map { (TopicPartition($0.topic, $0.partition), $0.offset) }) {
                $1
            }
            let topics =
                named.map { [$0] }
                ?? Set(offsets.keys.map(\.topic)).sorted().compactMap(WireTopic.init(stored:)).filter(call.mayDescribe)
            let queues = topics.flatMap { topic in
                ((try? topic.find(in: call.view))?.image.partitions.keys.sorted() ?? []).map { (topic, $0) }
            }
            respond(to: call, queues: queues) { partition, found in
                [
                    ("brokerOffset", .int(found.endOffset)), ("consumerOffset", .int(offsets[partition] ?? 0)),
                    ("lastTimestamp", .int(0)),
                ]
            }
        }
        call.frontend.leaders.send(
            RocketMqFetchOffsets { $0.groupId = group.id }, until: call.retryDeadline, completion: respondWithOffsets)
    }

    /// The keys of the response's table are objects, which only RocketMQ's JSON library accepts.
    private static func respond(
        to call: RemotingCall, queues: [(topic: WireTopic, queue: Int32)],
        row: @escaping (TopicPartition, RocketMqOffsets) -> [(String, Json)]
    ) {
        gather(queues) { entry, done in
            call.listOffsets(of: entry.topic, queue: entry.queue, completion: done)
        } completion: { (results: [Result<RocketMqOffsets, Refusal>]) in
            call.attempt { () throws(Refusal) in
                var rows: [String] = []
                for (entry, result) in zip(queues, results) {
                    let key = MessageQueue(topic: entry.topic.wireName, brokerName: Routes.name, queue: entry.queue)
                    let value = row(TopicPartition(entry.topic.storedName, entry.queue), try result.get())
                    rows.append("\(key.json.encoded):\(Json.object(value).encoded)")
                }
                call.respond(body: ByteSlice(#"{"offsetTable":{\#(rows.joined(separator: ","))}}"#.utf8))
            }
        }
    }
}
