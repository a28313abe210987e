// Collects the results of a request that names many groups. The coordinator of each group handles its share, for a limited
// number of groups at a time, and the results are put in the order of the request.
//
// A request may name any number of groups, but the response is limited in bytes. Groups beyond the limit get an error.

import Basics
import Environment
package import WireProtocol

/// Results for groups, which can arrive in any order. Owner: the call's loop.
package final class GroupResponseCollector<Element: WireStruct> {
    package typealias Completion = (Element) -> Void

    /// Groups that coordinators handle at the same time.
    private static var atOnce: Int { 1000 }
    /// Bytes of results after which all further groups get an error.
    private static var bytesMax: Int { 256 << 20 }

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

    /// Collects the results of `groups`. `request` requests the result of one, `failed` makes the error for a group beyond the byte
    /// limit, and `done` gets all results in order.
    package static func collect<Group>(
        _ groups: [Group], _ call: Call, failed: @escaping (Group, ErrorCode) -> Element,
        request: @escaping (Group, @escaping Completion) -> Void, done: @escaping ([Element]) -> Void
    ) {
        guard !groups.isEmpty else { return done([]) }
        GroupResponseCollector(groups.count, call, { failed(groups[$0], .invalidRequest) }, { request(groups[$0], $1) }, done)
            .proceed()
    }

    private init(
        _ count: Int, _ call: Call, _ makeError: @escaping (Int) -> Element,
        _ request: @escaping (Int, @escaping Completion) -> Void,
        _ done: @escaping ([Element]) -> Void
    ) {
        (self.call, self.makeError, self.request, self.done) = (call, makeError, request, done)
        results = [Element?](repeating: nil, count: count)
        remaining = count
    }

    /// Requests further groups. Coordinators of this loop return at once, so after `atOnce` groups the loop handles other
    /// events first.
    private func proceed() {
        guard !isRequesting else { return }
        isRequesting = true
        var budget = GroupResponseCollector.atOnce
        while next < results.count, inFlight < GroupResponseCollector.atOnce, budget > 0 {
            let index = next
            next += 1
            budget -= 1
            inFlight += 1
            guard byteCount < GroupResponseCollector.bytesMax else {
                add(index, makeError(index))
                continue
            }
            request(index) { result in self.add(index, result) }
        }
        isRequesting = false
        guard budget == 0, next < results.count else { return }
        let here = Confined(self, to: call.loop)
        call.loop.post { here.value.proceed() }
    }

    private func add(_ index: Int, _ result: Element) {
        guard results[index] == nil else { return }
        results[index] = result
        byteCount += result.encodedSize(version: call.version)
        inFlight -= 1
        remaining -= 1
        if remaining == 0 { done(results.compactMap { $0 }) } else { proceed() }
    }
}
