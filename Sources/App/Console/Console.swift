// The web console for cluster operators. `ConsoleGuard` filters requests and `PageRouter` routes them to pages. Worker
// threads and client connections are created on the first request, so an unused console has none.

import Basics
import Bytes
import Environment
package import HttpServerIO
import Reactor
import Synchronization

/// Any thread may call.
package final class Console: Sendable {
    package typealias FindEndpoint = @Sendable () throws(ConsoleUnavailable) -> ConsoleEndpoint

    package typealias Measure = @Sendable (ActivityHistory) -> Void

    /// The lazily created session stores and worker threads.
    private struct Service: Sendable {
        let sessionStore: SessionStore
        /// The sessions of the management port. Neither port accepts the sessions of the other.
        let managementSessionStore: SessionStore
        let workers: ThreadPool
    }

    private static let prefix = "/console/"
    /// The number of pages rendered concurrently. Further requests are queued.
    private static let workerCount = 4

    /// Chart history. Any component that already samples the node may add points.
    package let activity = ActivityHistory()
    private let findEndpoint: FindEndpoint
    private let measure: Measure
    private let managementAccount: ManagementAccount.Make
    private let service = Mutex<Service?>(nil)

    /// `measure` adds a sample of the node's current state to its argument, on any thread.
    package init(
        findEndpoint: @escaping FindEndpoint, measure: @escaping Measure,
        managementAccount: @escaping ManagementAccount.Make
    ) {
        self.managementAccount = managementAccount
        self.findEndpoint = findEndpoint
        self.measure = measure
    }

    /// Whether the path of a request belongs to the console.
    package static func serves(_ path: String) -> Bool { path.hasPrefix(prefix) || path == "/console" || path == "/" }

    /// Handles a request on the HTTP server's thread. The caller has validated the Host header. `closed` is set if the
    /// console is unavailable on this listener.
    package func handle(_ exchange: HttpExchange, isManagementPort: Bool, closed: ConsoleUnavailable?) {
        let request = exchange.request
        guard request.path.hasPrefix(Console.prefix) else {
            return exchange.respond(ConsoleResponse.redirect("console/"))
        }
        let screen = String(request.path.dropFirst(Console.prefix.count))
        // Page URLs are flat and links are relative, so redirect nested paths: `groups/NAME` goes to the group list.
        let parts = screen.split(separator: "/", omittingEmptySubsequences: false)
        if parts.count > 1 {
            let name = PageRouter.exists(String(parts[0])) ? String(parts[0]) : ""
            return exchange.respond(ConsoleResponse.redirect(String(repeating: "../", count: parts.count - 1) + name))
        }
        if let asset = Assets.response(screen, request: request) { return exchange.respond(asset) }
        if let rejection = ConsoleGuard.rejection(of: request) {
            return exchange.respond(ConsoleResponse.plain(rejection))
        }
        let service: Service
        do throws(ConsoleUnavailable) {
            if let closed { throw closed }
            service = try start()
        } catch {
            return exchange.respond(ConsoleResponse.closed(error))
        }
        let confinedExchange = Confined(exchange, to: exchange.server)
        service.workers.run {
            Thread.lowerPriority()
            let sessionStore = isManagementPort ? service.managementSessionStore : service.sessionStore
            let (response, delay) = ConsoleRequestHandler(sessionStore: sessionStore, activity: self.activity).respond(
                to: request, screen: screen)
            confinedExchange.confinement.post {
                guard delay > .zero else { return confinedExchange.value.respond(response) }
                confinedExchange.value.respond(after: delay) { response }
            }
        }
    }

    private func start() throws(ConsoleUnavailable) -> Service {
        if let known = service.withLock(\.self) { return known }
        let endpoint = try findEndpoint()
        var settings = RealEnvironment.Settings(loopCount: 1, poolThreads: 1)
        settings.maxIdleBytes = 4 << 20
        let real: RealEnvironment
        do throws(NetworkError) {
            real = try RealEnvironment.make(settings)
        } catch {
            throw ConsoleUnavailable("The node has no resources for the console: \(error)")
        }
        real.start()
        let loop = real.environment.loops[0]
        loop.post {
            Thread.lowerPriority()
            // The second point follows soon, since a rate needs two.
            self.measure(self.activity)
            _ = loop.schedule(at: loop.now + .seconds(5)) { self.keepMeasuring(on: loop) }
        }
        let workers = ThreadPool()
        workers.start(count: Console.workerCount, stackSize: 1 << 20)
        let made = Service(
            sessionStore: SessionStore(endpoint, environment: real.environment),
            managementSessionStore: SessionStore(
                endpoint, environment: real.environment, managementAccount: managementAccount), workers: workers)
        service.withLock { $0 = made }
        return made
    }

    /// Adds a chart point every minute after the first request.
    private func keepMeasuring(on loop: any EventLoop) {
        measure(activity)
        _ = loop.schedule(at: loop.now + ActivityHistory.interval) { self.keepMeasuring(on: loop) }
    }
}
