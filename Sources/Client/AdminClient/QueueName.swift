// Maps between queues and their topics. A queue's topic and share group have the same name: `queue.NAME` in the virtual
// host `/`. In other virtual hosts, and for names that are invalid for a topic, the name contains a hash and must be
// looked up.

import Basics
package import Bytes
package import ClientCore
import KafkaProtocol

package struct QueueName: Sendable {
    package let name: String
    package let virtualHost: String

    package init(_ name: String, in virtualHost: String) {
        self.name = name
        self.virtualHost = virtualHost
    }

    package var managementPath: [String] { ["queues", virtualHost, name] }

    /// Whether the name of a topic or group contains a hash, and so does not identify its queue.
    package static func isHashed(_ topic: String) -> Bool { topic.hasPrefix("queue-") }
}

extension BlockingClient {
    /// Returns the management API's object for a queue, or nil if there is no such queue. Needs a cluster permission.
    package func definition(of queue: QueueName) throws(ClientError) -> Json? {
        do throws(ClientError) {
            return try manage(ManagementCall(.get, path: queue.managementPath))
        } catch .refused(.resourceNotFound, _) {
            return nil
        }
    }

    /// Returns the queue of each topic. Omits topics whose settings cannot be read, and sends no more requests once
    /// `shouldStop` returns true.
    package func queueNames(ofTopics topics: [String], shouldStop: () -> Bool) -> [String: QueueName] {
        var queues: [String: QueueName] = [:]
        for chunk in Admin.chunks(of: topics) where !shouldStop() {
            let values: [String: String]? = try? perform {
                $0.configs(chunk.map { .topic($0) }, key: "martlet.amqp.name", completion: $1)
            }
            for (topic, value) in values ?? [:] {
                // The setting is the virtual host and the name, percent-encoded. A plus sign stands for itself.
                let parts = value.utf8.split(separator: UInt8(ascii: " ")).map {
                    UrlEncoding.decode($0, plusIsSpace: false)
                }
                if parts.count == 2 { queues[topic] = QueueName(parts[1], in: parts[0]) }
            }
        }
        return queues
    }
}
