// The console of a node: pages by HTTP for people who look after a cluster. `ConsoleGuard` says which requests may come in,
// `Screens` has the pages. The threads and connections behind them are made for the first request, so that a node without
// visitors has none.

import Basics
import Bytes
import Environment
package import Http
import Reactor
import Synchronization

/// Any thread may call.
package final class Console: Sendable {
    package typealias FindEntry = @Sendable () throws(ConsoleClosed) -> ConsoleEntry

    package typealias Measure = @Sendable (Activity) -> Void

    /// The logins and threads that requests need.
    private struct Service: Sendable {
        let people: People
        /// The sessions of the management port. Neither port accepts the sessions of the other.
        let managementUsers: People
        let workers: ThreadPool
    }

    private static let prefix = "/console/"
    /// Pages that are made at the same time. More requests wait.
    private static let workerCount = 4

    /// What the node does, for charts. Whoever measures it anyway may add points.
    package let activity = Activity()
    private let findEntry: FindEntry
    private let measure: Measure
    private let managementAccount: ManagementAccount.Make
    private let service = Mutex<Service?>(nil)

    /// `measure` adds the present state of the node to its argument, on any thread.
    package init(findEntry: @escaping FindEntry, measure: @escaping Measure, managementAccount: @escaping ManagementAccount.Make) {
        self.managementAccount = managementAccount
        self.findEntry = findEntry
        self.measure = measure
    }

    /// Whether the path of a request belongs to the console.
    package static func serves(_ path: String) -> Bool { path.hasPrefix(prefix) || path == "/console" || path == "/" }

    /// Handles a request inside the server's thread. The Host header was checked. `closed` says why its listener has no console.
    package func handle(_ exchange: HttpExchange, isManagementPort: Bool, closed: ConsoleClosed?) {
        let request = exchange.request
        guard request.path.hasPrefix(Console.prefix) else {
            return exchange.respond(ConsoleResponse.redirect("console/"))
        }
        let screen = String(request.path.dropFirst(Console.prefix.count))
        // The pages have no folders, and their links are relative: who types `groups/NAME` gets the list of groups.
        let parts = screen.split(separator: "/", omittingEmptySubsequences: false)
        if parts.count > 1 {
            let name = Screens.exists(String(parts[0])) ? String(parts[0]) : ""
            return exchange.respond(ConsoleResponse.redirect(String(repeating: "../", count: parts.count - 1) + name))
        }
        if let asset = Assets.response(screen, request) { return exchange.respond(asset) }
        if let rejection = ConsoleGuard.rejection(of: request) { return exchange.respond(ConsoleResponse.plain(rejection)) }
        let service: Service
        do throws(ConsoleClosed) {
            if let closed { throw closed }
            service = try start()
        } catch {
            return exchange.respond(ConsoleResponse.closed(error))
        }
        let waiting = Confined(exchange, to: exchange.server)
        service.workers.run {
            Thread.lowerPriority()
            let people = isManagementPort ? service.managementUsers : service.people
            let (response, delay) = ConsoleSession(people: people, activity: self.activity).respond(
                to: request, screen: screen)
            waiting.confinement.post {
                guard delay > .zero else { return waiting.value.respond(response) }
                waiting.value.respond(after: delay) { response }
            }
        }
    }

    private func start() throws(ConsoleClosed) -> Service {
        if let known = service.withLock(\.self) { return known }
        let entry = try findEntry()
        var settings = RealEnvironment.Settings(loopCount: 1, poolThreads: 1)
        settings.idleBytesMax = 4 << 20
        let real: RealEnvironment
        do throws(NetworkError) {
            real = try RealEnvironment.make(settings)
        } catch {
            throw ConsoleClosed("The node has no resources for the console: \(error)")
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
            people: People(entry, real.environment),
            managementUsers: People(entry, real.environment, managementAccount: managementAccount), workers: workers)
        service.withLock { $0 = made }
        return made
    }

    /// Adds a point every minute, from the first visit on.
    private func keepMeasuring(on loop: any EventLoop) {
        measure(activity)
        _ = loop.schedule(at: loop.now + Activity.interval) { self.keepMeasuring(on: loop) }
    }
}
