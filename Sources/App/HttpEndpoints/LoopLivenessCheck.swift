// The liveness probe: each request posts a message to every event loop. Nothing runs between requests.

import Basics
import Environment
import HttpServerIO
import Synchronization

final class LoopLivenessCheck: Sendable {
    /// A probe gets its response within this time. Kubernetes waits one second.
    static let responseTime: Duration = .milliseconds(500)
    /// The node is not live if a loop has not handled a message for so long.
    private static let maxSilence: Duration = .seconds(10)

    private let environment: Environment
    /// When the oldest message was sent that each loop has not handled yet.
    private let waitingSince: Mutex<[Instant?]>

    init(_ environment: Environment) {
        self.environment = environment
        waitingSince = Mutex(environment.loops.map { _ in nil })
    }

    /// Responds as soon as all loops have handled a message, and otherwise after `responseTime`.
    func check(_ exchange: HttpExchange) {
        exchange.respond(after: LoopLivenessCheck.responseTime) { self.response }
        let waiting = Confined(exchange, to: exchange.server)
        let now = environment.clock.now
        for loop in environment.loops {
            let isFirst = waitingSince.withLock { times in
                defer { times[loop.index] = times[loop.index] ?? now }
                return times[loop.index] == nil
            }
            // The message of an earlier request is still on its way.
            guard isFirst else { continue }
            loop.post {
                let isLast = self.waitingSince.withLock { times in
                    times[loop.index] = nil
                    return times.allSatisfy { $0 == nil }
                }
                if isLast { waiting.confinement.post { waiting.value.respond(self.response) } }
            }
        }
    }

    private var response: HttpResponse {
        let now = environment.clock.now
        let silence = waitingSince.withLock { times in times.map { now - ($0 ?? now) } }
        guard let index = silence.firstIndex(where: { $0 > LoopLivenessCheck.maxSilence }) else {
            return HttpResponse(status: 200, text: "live")
        }
        let seconds = silence[index].wholeMilliseconds / 1000
        return HttpResponse(status: 503, text: "the event loop \(index) has not responded for \(seconds) seconds")
    }
}
