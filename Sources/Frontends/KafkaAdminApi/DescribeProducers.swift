// DescribeProducers (KIP-664): lists a partition's active producers and their open transactions. Any replica can
// respond, not only the leader.

import Basics
import DataPath
import KafkaApi
import KafkaProtocol
import Log
import Partitions
import ReplicaManagement

enum DescribeProducersHandler {
    static func handle(_ request: DescribeProducersRequest, call: Call) {
        // Deduplicate the partitions, so a small request cannot produce an unbounded response.
        var seen: Set<TopicPartition> = []
        let topics = request.topics.map { topic in
            let view = call.shard.view.topic(topic.name)
            let requested = topic.partitionIndexes.filter { seen.insert(TopicPartition(topic.name, $0)).inserted }
            return DescribeProducersResponse.TopicResponse {
                $0.name = topic.name
                $0.partitions = requested.map { describe($0, of: view, shard: call.shard) }
            }
        }
        call.respond(DescribeProducersResponse { $0.topics = topics })
    }

    private static func describe(
        _ index: Int32, of topic: TopicView?, shard: Shard
    ) -> DescribeProducersResponse.PartitionResponse {
        var response = DescribeProducersResponse.PartitionResponse { $0.partitionIndex = index }
        do throws(PartitionError) {
            response.activeProducers = try shard.context.replica(index, of: topic).log.producers.describe()
        } catch {
            response.errorCode = error.code
            if topic == nil { response.errorMessage = "This server does not host this topic-partition." }
        }
        return response
    }
}

extension ProducerStates {
    fileprivate func describe() -> [DescribeProducersResponse.ProducerState] {
        producers.map { id, producer in
            DescribeProducersResponse.ProducerState {
                $0.producerId = id
                $0.producerEpoch = Int32(clamping: producer.epoch)
                $0.lastSequence = producer.batches.last?.lastSequence ?? -1
                $0.lastTimestamp = producer.lastTimestamp.milliseconds
                $0.coordinatorEpoch = producer.coordinatorEpoch
                $0.currentTxnStartOffset = producer.transactionStart.rawValue
            }
        }
    }
}
