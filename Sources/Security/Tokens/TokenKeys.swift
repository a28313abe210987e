// The public keys of an issuer of tokens. They are fetched at the start and now and then, and early when a token names an unknown one,
// since issuers change their keys. Where that fails, the former keys stay.
//
// Any thread may read them. Fetches begin and end inside one loop.

import Basics
import Bytes
package import Environment
import Synchronization
package import Web

package final class TokenKeys: Sendable {
    /// Times between two fetches.
    package struct Times: Sendable {
        package var refresh: Duration
        /// After a failure. Doubles with each further one, up to `retryMax`.
        package var retry: Duration
        package var retryMax: Duration

        package init(refresh: Duration, retry: Duration, retryMax: Duration) {
            self.refresh = refresh
            self.retry = retry
            self.retryMax = retryMax
        }
    }

    private struct State: Sendable {
        var keys: [JsonWebKey] = []
        var isFetching = false
        /// Failures since the last success.
        var failures = 0
        var timer: TimerToken?
        /// What waits for the end of the fetch.
        var waiting: [Confined<() -> Void>] = []
        /// The names of unknown keys that led to a fetch, with the time of it.
        var missing: [String: Instant] = [:]

        mutating func mayFetch(_ name: String, at now: Instant) -> Bool {
            missing = missing.filter { now - $0.value < missingInterval }
            return name.utf8.count <= nameMax && missing[name] == nil && missing.count < missingMax
        }
    }

    /// An unknown name leads to one fetch in this time.
    private static let missingInterval: Duration = .seconds(60)
    private static let missingMax = 16
    private static let nameMax = 1000

    private let request: WebRequest?
    private let times: Times
    private let loop: (any EventLoop)?
    private let logger: Logger?
    private let state: Mutex<State>

    /// Begins to fetch the keys inside `loop`.
    package init(_ request: WebRequest, _ times: Times, on loop: any EventLoop, _ logger: Logger) {
        (self.request, self.times, self.loop, self.logger) = (request, times, loop, logger)
        state = Mutex(State())
        loop.post { self.fetch() }
    }

    /// Keys that never change.
    package init(fixed keys: [JsonWebKey]) {
        (request, loop, logger) = (nil, nil, nil)
        times = Times(refresh: .zero, retry: .zero, retryMax: .zero)
        state = Mutex(State(keys: keys))
    }

    /// Whether a key with the name that `token` has is known.
    func hasKey(of token: JsonWebToken) -> Bool {
        state.withLock { state in state.keys.contains { token.keyId == nil || $0.id == token.keyId } }
    }

    /// Whether one of the keys has signed `token`.
    func haveSigned(_ token: JsonWebToken) -> Bool {
        let keys = state.withLock { state in state.keys.filter { token.keyId == nil || $0.id == token.keyId } }
        return keys.contains { $0.hasSigned(token) }
    }

    /// Fetches the keys since `name` is none of theirs. `completion` runs inside `loop`, at once if that was tried a moment ago.
    func fetch(for name: String, on loop: any EventLoop, _ completion: @escaping () -> Void) {
        let waiter = Confined(completion, to: loop)
        let (waits, begins) = state.withLock { state -> (Bool, Bool) in
            if !state.isFetching {
                guard self.loop != nil, state.mayFetch(name, at: loop.now) else { return (false, false) }
                state.missing[name] = loop.now
            }
            state.waiting.append(waiter)
            return (true, !state.isFetching)
        }
        if begins { self.loop?.post { self.fetch() } }
        if !waits { completion() }
    }

    private func fetch() {
        guard let request, let loop else { return }
        let (begins, timer) = state.withLock { state in
            defer { (state.isFetching, state.timer) = (true, nil) }
            return (!state.isFetching, state.timer)
        }
        guard begins else { return }
        if let timer { loop.cancel(timer) }
        request.ask { result in
            let keys = result.flatMap { text in
                Result { () throws(SecurityError) in
                    let keys = try JsonWebKey.set(text)
                    guard !keys.isEmpty else { throw SecurityError("\(request.address) has no key for signatures that is served") }
                    return keys
                }
            }
            loop.post { self.finish(keys, loop) }
        }
    }

    private func finish(_ result: Result<[JsonWebKey], SecurityError>, _ loop: any EventLoop) {
        let (waiting, failures, hasKeys) = state.withLock { state in
            state.isFetching = false
            if case .success(let keys) = result { (state.keys, state.failures) = (keys, 0) } else { state.failures += 1 }
            defer { state.waiting = [] }
            return (state.waiting, state.failures, !state.keys.isEmpty)
        }
        if case .failure(let error) = result {
            logger?.warning(
                "connection", "cannot fetch the keys of the issuer of tokens",
                [
                    ("reason", error.description),
                    ("consequence", hasKeys ? "the former keys count" : "no token is accepted"),
                ],
                atMostEvery: .seconds(10))
        }
        let doubled = times.retry * (1 << min(max(failures - 1, 0), 20))
        let delay = failures == 0 ? times.refresh : min(doubled, times.retryMax)
        let timer = loop.schedule(at: loop.now + delay) { self.fetch() }
        state.withLock { $0.timer = timer }
        for waiter in waiting { waiter.confinement.post { waiter.value() } }
    }
}
