// A consumer sends back a message that it has failed to process. The broker copies the message to the group's retry topic
// with a growing delay, or to its dead-letter topic. The client commits past the message once it has the response.

import Basics
import Bytes
import DataPath
import Monitoring
import Records
import Remoting
import ReplicaManagement

enum SendBackHandler {
    /// The first retry waits ten seconds.
    private static let firstDelayLevel: Int64 = 3

    static func handle(_ call: RemotingCall) throws(Refusal) {
        let group = try GroupName(try call.fields.text("group"))
        let position = Position(rawValue: try call.fields.integer("offset"))
        let level: Int64 = try call.fields.integer("delayLevel", default: 0)
        let maxRetries = try call.fields.integer("maxReconsumeTimes", default: SendRequest.defaultMaxRetries)
        try call.requireRead(on: group)
        try call.lookUp(position, among: candidates(for: position, of: group, call: call)) { source, record in
            var origin = record.origin
            let delay: MessageDelay? =
                origin.retryCount >= maxRetries || level < 0
                ? nil : .level(level > 0 ? level : firstDelayLevel + Int64(origin.retryCount))
            if origin.retryCount < .max { origin.retryCount += 1 }
            var copy = MessageRecord(copying: record, origin: origin)
            copy[Property.uniqueKey] = copy[Property.uniqueKey] ?? ByteSlice(source.uniqueKey(of: record).utf8)
            copy[Property.keys] = copy[Property.keys] ?? MessageSource.keys(of: record)
            let id = source.storeHost.offsetMessageId(of: position.rawValue)
            copy[Property.originalId] = copy[Property.originalId] ?? ByteSlice(id.utf8)
            if !source.topic.isRetries { copy[Property.retryTopic] = ByteSlice(source.topic.wireName.utf8) }
            call.charge(copy.byteCount)
            call.chargeSent(copy.byteCount)
            store(copy, delay: delay, for: group, call: call)
        }
    }

    /// The C++ client does not name the message's topic.
    private static func candidates(for position: Position, of group: GroupName, call: RemotingCall) -> [WireTopic] {
        guard !position.isRetry else { return [WireTopic(retriesOf: group)] }
        if let named = call.fields["originTopic"].flatMap({ try? WireTopic($0) }) { return [named] }
        return call.session.registration.subscriptions(of: group).keys.compactMap { try? WireTopic($0) }
    }

    private static func store(_ record: MessageRecord, delay: MessageDelay?, for group: GroupName, call: RemotingCall) {
        let frontend = call.frontend
        guard let delay else {
            return DeadLetters.append([record], of: group, on: frontend, completion: call.then { _ in call.respond() })
        }
        let respond = call.then { (_: Void) in
            frontend.counters.retryCount += 1
            call.respond()
        }
        frontend.topics.ensureForFailures(
            WireTopic(retriesOf: group).storedName,
            completion: call.then { DelayedSend(record, delay: delay, to: 0, of: $0, on: frontend).start(respond) })
    }
}
