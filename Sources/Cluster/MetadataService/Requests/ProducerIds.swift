// Ids for producers (KIP-98). The controller allocates blocks of ids and records each block in the metadata log before
// a broker uses it. Ids that a broker has not used when its process ends are lost.
//
// Owner: one loop, which has blocks of its own.

import Basics
package import Environment
import KafkaProtocol

package final class ProducerIds {
    private let node: NodeContext
    private let loop: any EventLoop
    private var block: Range<Int64> = 0..<0
    /// Callbacks waiting for the next ID block.
    private var waiting: [(Int64?) -> Void] = []

    package init(_ node: NodeContext, on loop: any EventLoop) {
        self.node = node
        self.loop = loop
    }

    /// Calls `completion` with an id that no producer has had, at once or when the controller has allocated a block. If
    /// that fails, calls it with nil.
    package func next(_ completion: @escaping (Int64?) -> Void) {
        if let id = block.popFirst() { return completion(id) }
        waiting.append(completion)
        if waiting.count == 1 { fetchBlock() }
    }

    private func fetchBlock() {
        let request = AllocateProducerIdsRequest {
            $0.brokerId = node.nodeId.rawValue
            $0.brokerEpoch = node.brokerEpoch
        }
        node.sendToController(request, timeout: .seconds(10), on: loop) { result in
            if case .success(let response) = result, !response.errorCode.isError {
                self.block = ProducerIds.ids(of: response)
            }
            let waiting = self.waiting
            self.waiting = []
            let isEmpty = self.block.isEmpty
            for completion in waiting {
                if isEmpty { completion(nil) } else { self.next(completion) }
            }
        }
    }

    /// Returns the ids of a response; none if they are not valid.
    private static func ids(of response: AllocateProducerIdsResponse) -> Range<Int64> {
        let start = response.producerIdStart
        let count = Int64(response.producerIdLen)
        guard start >= 0, count > 0, start <= .max - count else { return 0..<0 }
        return start..<start + count
    }
}
