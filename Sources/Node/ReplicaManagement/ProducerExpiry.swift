// Removes the state of idle producers: periodically after `producer.id.expiration.ms`, and earlier when it exceeds its
// share of the memory budget (`ProducerMemory`).

import Basics
import Configuration
import Environment
import Log
import MetadataService
import Partitions

extension ReplicaService {
    /// Expires producers on the thread pool. The interval is measured from the end of each pass.
    func scheduleProducerExpiry(every interval: Duration) {
        let loop = node.controllerLoop
        _ = loop.schedule(at: loop.now + interval) {
            guard !self.node.isStopping else { return }
            let limit = Duration.milliseconds(self.setting(BrokerKeys.producerIdExpirationMs))
            self.node.environment.pool(for: .maintenance).run {
                let now = self.local.maintenance.time()
                for replica in self.local.allReplicas() { replica.partition.log.expireProducers(at: now, after: limit) }
                loop.post { self.scheduleProducerExpiry(every: interval) }
            }
        }
    }
}

extension ProducerMemory {
    /// Logs a warning when producers are evicted.
    convenience init(_ budget: MemoryBudget, pool: any Pool, logger: Logger) {
        self.init(budget, pool: pool) { count in
            logger.warning(
                "log",
                message:
                    """
                    evicted the longest-idle producers because producer state has filled its share of the memory \
                    budget; their retries may be stored twice, so reuse producers or raise martlet.memory.budget.bytes
                    """,
                fields: [("count", "\(count)")], atMostEvery: .seconds(60))
        }
    }
}
