// Collects the results of a request that names many groups. The coordinator of each group handles its share, for a
// limited number of groups at a time, and the results are put in the order of the request.
//
// A request may name any number of groups, but the response is limited in bytes. Groups beyond the limit get an error.

import Basics
import Environment
package import KafkaProtocol

/// Results for groups, which can arrive in any order. Owner: the call's loop.
package final class GroupResponseCollector<Element: WireStruct> {
    package typealias Completion = (Element) -> Void

    /// The maximum number of groups in flight.
    private static var maxInFlight: Int { 1000 }
    /// Bytes of results after which all further groups get an error.
    private static var maxBytes: Int { 256 << 20 }

    private let call: Call
    private let request: (Int, @escaping Completion) -> Void
    private let makeError: (Int) -> Element
    private let done: ([Element]) -> Void
    private var results: [Element?]
    private var remaining: Int
    private var next = 0
    private var inFlight = 0
    private var byteCount = 0
    private var isRequesting = false

    /// Collects the results of `groups`. `request` requests the result of one, `failed` makes the error for a group
    /// beyond the byte limit, and `done` gets all results in order.
    package static func collect<Group>(
        _ groups: [Group], call: Call, failed: @escaping (Group, ErrorCode) -> Element,
        request: @escaping (Group, @escaping Completion) -> Void, done: @escaping ([Element]) -> Void
    ) {
        guard !groups.isEmpty else { return done([]) }
        GroupResponseCollector(
            groups.count, call: call, makeError: { failed(groups[$0], .invalidRequest) },
            request: { request(groups[$0], $1) }, done: done
        )
        .proceed()
    }

    private init(
        _ count: Int, call: Call, makeError: @escaping (Int) -> Element,
        request: @escaping (Int, @escaping Completion) -> Void,
        done: @escaping ([Element]) -> Void
    ) {
        self.call = call
        self.makeError = makeError
        self.request = request
        self.done = done
        results = [Element?](repeating: nil, count: count)
        remaining = count
    }

    /// Starts requests for more groups. Coordinators on this loop can reply synchronously, so this yields to other
    /// events after `maxInFlight` groups.
    private func proceed() {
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
        let here = Confined(self, to: call.loop)
        call.loop.post { here.value.proceed() }
    }

    private func add(_ index: Int, result: Element) {
        guard results[index] == nil else { return }
        results[index] = result
        byteCount += result.encodedSize(version: call.version)
        inFlight -= 1
        remaining -= 1
        if remaining == 0 { done(results.compactMap { $0 }) } else { proceed() }
    }
}
