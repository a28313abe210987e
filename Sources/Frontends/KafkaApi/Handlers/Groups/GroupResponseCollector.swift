// Fans out a multi-group request to the groups' coordinators with bounded concurrency, and collects the results in
// request order. DescribeTransactions also uses it, for transactional IDs.
//
// A request may list any number of groups, but the response size is limited. Once the limit is reached, groups that
// have not been submitted yet get INVALID_REQUEST. The collector has no timeout.

import Basics
import Environment
package import KafkaProtocol

/// Results for groups, which can arrive in any order. Owner: the call's loop.
package final class GroupResponseCollector<Element: WireStruct> {
    package typealias Completion = (Element) -> Void

    /// The maximum number of groups in flight.
    private static var maxInFlight: Int { 1000 }
    /// Once the results reach this size, all remaining groups get an error.
    private static var maxBytes: Int { 256 << 20 }

    private let call: Call
    private let request: (Int, @escaping Completion) -> Void
    private let makeError: (Int) -> Element
    private let completion: ([Element]) -> Void
    private var results: [Element?]
    private var remaining: Int
    private var next = 0
    private var inFlight = 0
    private var byteCount = 0
    private var isRequesting = false

    /// Calls `request` for each group, then `completion` with all results in order. `failed` builds the error entry for
    /// a group beyond the size limit.
    package static func collect<Group>(
        _ groups: [Group], call: Call, failed: @escaping (Group, ErrorCode) -> Element,
        request: @escaping (Group, @escaping Completion) -> Void, completion: @escaping ([Element]) -> Void
    ) {
        guard !groups.isEmpty else { return completion([]) }
        GroupResponseCollector(
            groups.count, call: call, makeError: { failed(groups[$0], .invalidRequest) },
            request: { request(groups[$0], $1) }, completion: completion
        )
        .submitMore()
    }

    private init(
        _ count: Int, call: Call, makeError: @escaping (Int) -> Element,
        request: @escaping (Int, @escaping Completion) -> Void,
        completion: @escaping ([Element]) -> Void
    ) {
        self.call = call
        self.makeError = makeError
        self.request = request
        self.completion = completion
        results = [Element?](repeating: nil, count: count)
        remaining = count
    }

    /// Starts requests for more groups. Coordinators on this loop can reply synchronously, so this yields to other
    /// events after `maxInFlight` groups.
    private func submitMore() {
        guard !isRequesting else { return }
        isRequesting = true
        var budget = GroupResponseCollector.maxInFlight
        while next < results.count, inFlight < GroupResponseCollector.maxInFlight, budget > 0 {
            let index = next
            next += 1
            budget -= 1
            inFlight += 1
            guard byteCount < GroupResponseCollector.maxBytes else {
                add(index, result: makeError(index))
                continue
            }
            request(index) { result in self.add(index, result: result) }
        }
        isRequesting = false
        guard budget == 0, next < results.count else { return }
        let confinedSelf = Confined(self, to: call.loop)
        call.loop.post { confinedSelf.value.submitMore() }
    }

    private func add(_ index: Int, result: Element) {
        guard results[index] == nil else { return }
        results[index] = result
        byteCount += result.encodedSize(version: call.version)
        inFlight -= 1
        remaining -= 1
        if remaining == 0 { completion(results.compactMap { $0 }) } else { submitMore() }
    }
}
