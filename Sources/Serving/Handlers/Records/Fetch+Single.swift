// The short way of a fetch for one partition. It is never decoded into lists. If a consumer without a session finds records, it gets them
// without a handler and without an operation.

import Access
import Authorization
import Basics
import Bytes
import Operations
import Quotas
import Replicas
import Replication
import WireProtocol

extension FetchHandler {
    /// Returns false, and does nothing, for a request of another form, and for an unknown topic.
    static func handleSingle(_ reader: ByteReader, _ call: Call) -> Bool {
        guard !call.context.origin.isForControllers, let request = SingleFetchRequest(reader, version: call.version) else {
            return false
        }
        let terms = request.terms
        guard let position = request.position else {
            FetchHandler(terms, [], call)?.start(terms)
            return true
        }
        guard let topic = call.shard.context.topic(request.topicName(in: reader), request.topicId) else { return false }
        if respondAtOnce(terms, position, topic, call) { return true }
        let named = RequestedPartition(topicId: request.topicId, topicName: request.hasTopicName ? topic.name : "", position)
        FetchHandler(terms, [named], call)?.start(terms)
        return true
    }

    /// Returns false if the request must wait, or has more to it: a session, a follower, a quota, a right that is not known yet.
    private static func respondAtOnce(_ terms: FetchTerms, _ position: FetchPosition, _ topic: TopicView, _ call: Call) -> Bool {
        let shard = call.shard
        guard terms.sessionEpoch == FetchSessionEpoch.final, terms.sessionId == 0, terms.replicaId < 0, terms.minBytes <= 1,
            !shard.limited.fetch, !shard.limited.request, call.access?.hasAllowed(.read, .topic, topic.name) ?? true
        else { return false }
        let source = PartitionReader.Source(
            position.partition, of: topic, ReadPosition(position), mayUseFollower: call.version >= 11, rack: "", shard.context)
        guard let read = ImmediateRead.from(source, limit: terms.limit, bytesMax: terms.bytesMax(in: shard), shard.context) else {
            return false
        }
        var response = SingleFetchResponse()
        (response.topicName, response.topicId, response.partition) = (topic.name, topic.id, position.partition)
        (response.highWatermark, response.lastStableOffset) = (read.highWatermark.rawValue, read.lastStable.rawValue)
        (response.logStartOffset, response.listsAborted) = (read.logStart.rawValue, terms.limit == .lastStable)
        response.records = read.region
        call.answer(response)
        return true
    }
}

extension SingleFetchResponse {
    init(_ result: PartitionRead, of key: PartitionKey, sessionId: Int32) {
        self.init()
        (self.sessionId, topicName, topicId, partition) = (sessionId, key.topicName, key.topicId, key.partition)
        (highWatermark, lastStableOffset) = (result.highWatermark.rawValue, result.lastStable.rawValue)
        (logStartOffset, listsAborted, records) = (result.logStart.rawValue, result.aborted != nil, result.region)
    }
}
