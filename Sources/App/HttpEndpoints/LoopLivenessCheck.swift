// The liveness probe: each request posts a message to every event loop that has none pending. The probe fails only if a
// message has been pending for over `maxStall`, so the first probe after a loop hangs still succeeds. Nothing runs
// between requests.

import Basics
import Environment
import HttpServerIO
import Synchronization

final class LoopLivenessCheck: Sendable {
    /// The deadline for responding to a probe. The Kubernetes probe timeout is one second.
    static let responseTimeout: Duration = .milliseconds(500)
    /// The probe fails once a loop has left a message unhandled for this long.
    private static let maxStall: Duration = .seconds(10)

    private let environment: Environment
    /// For each loop, when its oldest unhandled probe message was posted.
    private let waitingSince: Mutex<[Instant?]>

    init(_ environment: Environment) {
        self.environment = environment
        waitingSince = Mutex(environment.loops.map { _ in nil })
    }

    /// Responds as soon as all loops have handled a message, and otherwise after `responseTimeout`.
    func check(_ exchange: HttpExchange) {
        exchange.respond(after: LoopLivenessCheck.responseTimeout) { self.response }
        let confinedExchange = Confined(exchange, to: exchange.server)
        let now = environment.clock.now
        for loop in environment.loops {
            let isFirst = waitingSince.withLock { times in
                defer { times[loop.index] = times[loop.index] ?? now }
                return times[loop.index] == nil
            }
            // An earlier probe's message is still queued.
            guard isFirst else { continue }
            loop.post {
                let isLast = self.waitingSince.withLock { times in
                    times[loop.index] = nil
                    return times.allSatisfy { $0 == nil }
                }
                if isLast { confinedExchange.confinement.post { confinedExchange.value.respond(self.response) } }
            }
        }
    }

    private var response: HttpResponse {
        let now = environment.clock.now
        let stallTimes = waitingSince.withLock { times in times.map { now - ($0 ?? now) } }
        guard let index = stallTimes.firstIndex(where: { $0 > LoopLivenessCheck.maxStall }) else {
            return HttpResponse(status: 200, text: "live")
        }
        let seconds = stallTimes[index].wholeMilliseconds / 1000
        return HttpResponse(status: 503, text: "event loop \(index) has not responded for \(seconds) seconds")
    }
}
