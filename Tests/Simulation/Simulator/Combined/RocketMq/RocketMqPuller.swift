// Consumes one queue like a push consumer: it starts at the committed offset, pulls from the broker that the last
// response has suggested, and commits at the client's home.

import Basics
import Bytes
import Remoting

final class RocketMqPuller {
    /// Calls `done` once the offset may move past the message.
    typealias Handler = (DeliveredMessage, _ done: @escaping () -> Void) -> Void

    private static let retryDelay = 3 * QueueCluster.second

    private let client: RocketMqClient
    private let queueFields: RemotingFields
    private let handler: Handler
    /// The next message to consume. Nil until the broker has reported the committed offset.
    private var offset: Int64?
    private var brokerId: Int64 = 0
    private var isStopped = false

    init(
        _ client: RocketMqClient, group: String, topic: String, queue: Int32, from offset: Int64? = nil,
        handler: @escaping Handler
    ) {
        self.client = client
        self.offset = offset
        self.handler = handler
        queueFields = ["consumerGroup": group, "topic": topic, "queueId": "\(queue)"]
        client.after(0, action: pull)
        commitPeriodically()
    }

    func stop() { isStopped = true }

    func commit() {
        guard let offset else { return }
        var fields = queueFields
        fields.add("commitOffset", value: "\(offset)")
        client.sendOneWay(.commitOffset, to: client.home, fields: fields)
    }

    private func commitPeriodically() {
        client.after(5 * QueueCluster.second) { [self] in
            guard !isStopped else { return }
            commit()
            commitPeriodically()
        }
    }

    /// Like the 4.x client, takes any error response for "no offset", and then starts at the end of the queue.
    private func findOffset(with code: RequestCode = .queryOffset) {
        client.call(code, at: client.home, fields: queueFields, seconds: 5) { [self] response in
            if code == .queryOffset, response?.isSuccess == false { return findOffset(with: .maxOffset) }
            offset = response?.fields["offset"].flatMap { Int64($0) }
            client.after(offset == nil ? RocketMqPuller.retryDelay : 0, action: pull)
        }
    }

    private func pull() {
        guard !isStopped else { return }
        guard let offset else { return findOffset() }
        var fields = queueFields
        fields.add("queueOffset", value: "\(offset)")
        fields.add("commitOffset", value: "\(offset)")
        // The pull may wait, and at the home it also commits.
        fields.add("sysFlag", value: brokerId == 0 ? "3" : "2")
        fields.add("maxMsgNums", value: "32")
        fields.add("suspendTimeoutMillis", value: "15000")
        let host = client.host(of: RocketMqClient.mainName, id: brokerId)
        client.call(.pull, at: host, fields: fields, seconds: 30) { [self] response in
            guard let response, let next = response.fields["nextBeginOffset"].flatMap({ Int64($0) }) else {
                return client.after(RocketMqPuller.retryDelay, action: pull)
            }
            brokerId = response.fields["suggestWhichBrokerId"].flatMap { Int64($0) } ?? 0
            consume(response.messages[...], next: next)
        }
    }

    private func consume(_ messages: ArraySlice<DeliveredMessage>, next: Int64) {
        guard !isStopped else { return }
        guard let message = messages.first else {
            offset = next
            return pull()
        }
        offset = message.offset
        handler(message) { self.consume(messages.dropFirst(), next: next) }
    }
}
