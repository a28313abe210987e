// Hands out producer IDs (KIP-98). The controller allocates ID blocks and records each one in the metadata log before a
// broker uses it. IDs still unused when the broker exits are never assigned.
//
// Owner: one event loop. Each loop uses its own blocks.

import Basics
package import Environment
import KafkaProtocol

package final class ProducerIdManager {
    private let node: NodeContext
    private let loop: any EventLoop
    private var block: Range<Int64> = 0..<0
    /// Callbacks waiting for the next ID block.
    private var waiters: [(Int64?) -> Void] = []

    package init(_ node: NodeContext, on loop: any EventLoop) {
        self.node = node
        self.loop = loop
    }

    /// Calls `completion` with an unused producer ID, either immediately or once the controller has allocated a block.
    /// Passes nil if the allocation fails.
    package func next(_ completion: @escaping (Int64?) -> Void) {
        if let id = block.popFirst() { return completion(id) }
        waiters.append(completion)
        if waiters.count == 1 { fetchBlock() }
    }

    private func fetchBlock() {
        let request = AllocateProducerIdsRequest {
            $0.brokerId = node.nodeId.rawValue
            $0.brokerEpoch = node.brokerEpoch
        }
        node.sendToController(request, timeout: .seconds(10), on: loop) { result in
            if case .success(let response) = result, !response.errorCode.isError {
                self.block = ProducerIdManager.ids(of: response)
            }
            let waiters = self.waiters
            self.waiters = []
            let isEmpty = self.block.isEmpty
            for completion in waiters {
                if isEmpty { completion(nil) } else { self.next(completion) }
            }
        }
    }

    /// Returns the ID range in `response`; empty if it is invalid.
    private static func ids(of response: AllocateProducerIdsResponse) -> Range<Int64> {
        let start = response.producerIdStart
        let count = Int64(response.producerIdLen)
        guard start >= 0, count > 0, start <= .max - count else { return 0..<0 }
        return start..<start + count
    }
}
