// The admin listener of a node: metrics and health by HTTP. It serves from before the logs are opened until the process ends.

import Basics
package import Broker
import Console
package import Configuration
package import Environment
import Http
package import Log
package import Metadata
import Monitoring
import Synchronization

/// The node of this process; nil while its logs are being opened.
private final class SharedBroker: Sendable {
    let value = Mutex<Broker?>(nil)
}

/// Any thread may call.
package final class AdminServer: Sendable {
    /// A request for metrics fails after this time if an event loop does not respond. Prometheus waits 10 seconds.
    private static let metricsTimeout: Duration = .seconds(5)

    private let environment: Environment
    private let configuration: NodeConfiguration
    private let hosts: HostNames
    private let progress: RecoveryProgress
    private let watch: LoopWatch
    private let broker = SharedBroker()
    private let console: Console
    private let server = Mutex<HttpServer?>(nil)

    private init(_ node: NodeConfiguration, _ environment: Environment, _ progress: RecoveryProgress) {
        self.environment = environment
        self.progress = progress
        configuration = node
        hosts = HostNames(node)
        watch = LoopWatch(environment)
        let shared = broker
        let clock = environment.clock
        console = Console { () throws(ConsoleClosed) in
            try ConsoleEntry(node, shared.value.withLock(\.self))
        } measure: { activity in
            shared.value.withLock(\.self)?.collectMetrics { activity.add(MetricTable.families($0), at: clock.wallClock) }
        }
    }

    /// Opens the admin listener of `node`. Returns nil if the node has none, or if the port of the default one is in use.
    package static func start(
        _ node: NodeConfiguration, _ environment: Environment, _ progress: RecoveryProgress, logger: Logger
    ) throws(StartFailure) -> AdminServer? {
        guard let listener = node.adminListener else { return nil }
        let admin = AdminServer(node, environment, progress)
        do throws(NetworkError) {
            let server = try HttpServer(SocketAddress(host: listener.host, port: listener.port)) { admin.handle($0) }
            admin.server.withLock { $0 = server }
            let address = "http://\(server.address)"
            let hasConsole = node.isBroker && node["martlet.console"] != "off" && node.consoleRejection == nil
            logger.info(
                "broker", "serves metrics and health",
                [("address", address)] + (hasConsole ? [("console", "\(address)/console/")] : []))
            return admin
        } catch {
            let address = "http://\(SocketAddress(host: listener.host, port: listener.port))"
            guard !node.asksForAdminListener, error.kind == .addressInUse else {
                throw .network("\(address) (\(NodeConfiguration.adminListenerKey))", error)
            }
            logger.info(
                "broker", "runs without metrics and health by HTTP, since another process uses the port",
                [("address", address), ("set", NodeConfiguration.adminListenerKey)])
            return nil
        }
    }

    /// Begins to serve metrics, readiness and the console of `broker`, which has opened its logs.
    package func attach(_ broker: Broker) { self.broker.value.withLock { $0 = broker } }

    /// Ends the listener, and waits for the end of its thread.
    package func stop() { server.withLock { $0 }?.stop() }

    // MARK: Requests

    private func handle(_ exchange: HttpExchange) {
        let request = exchange.request
        guard hosts.accept(request.headers["host"]) else {
            let text = "The Host header must have an IP address, localhost or a host name of the node's listeners."
            return exchange.respond(HttpResponse(status: 403, text: text))
        }
        if Console.serves(request.path), configuration["martlet.console"] != "off" { return console.handle(exchange) }
        guard request.method == .get || request.method == .head else {
            return exchange.respond(HttpResponse(status: 405, text: "Only GET and HEAD.", headers: [("Allow", "GET, HEAD")]))
        }
        switch request.path {
        case "/metrics": sendMetrics(exchange, MetricTable.families)
        case "/metrics/kafka": sendMetrics(exchange, KafkaMetricTable.families)
        case "/healthz/live": watch.check(exchange)
        case "/healthz/started": exchange.respond(started)
        case "/healthz/ready": sendReadiness(exchange)
        default:
            let text =
                "There is nothing here. Try /console, /metrics, /metrics/kafka, /healthz/live, /healthz/ready or /healthz/started."
            exchange.respond(HttpResponse(status: 404, text: text))
        }
    }

    private var started: HttpResponse {
        guard broker.value.withLock(\.self) == nil else { return HttpResponse(status: 200, text: "started") }
        return HttpResponse(status: 503, text: openingLogs)
    }

    private var openingLogs: String {
        "the node opens its logs: \(progress.logsLeft) logs are left, and \(progress.segmentsLeft) segments of those in work"
    }

    private func sendReadiness(_ exchange: HttpExchange) {
        guard let broker = broker.value.withLock(\.self) else {
            return exchange.respond(HttpResponse(status: 503, text: openingLogs))
        }
        exchange.respond(after: LoopWatch.responseTime) { HttpResponse(status: 503, text: "an event loop does not respond") }
        let waiting = Confined(exchange, to: exchange.server)
        broker.checkReadiness { problem in
            waiting.confinement.post {
                let text = ([problem ?? "ready"] + broker.warnings.map { "warning: \($0)" }).joined(separator: "\n")
                waiting.value.respond(HttpResponse(status: problem == nil ? 200 : 503, text: text))
            }
        }
    }

    private func sendMetrics(_ exchange: HttpExchange, _ families: @escaping @Sendable (NodeSample) -> [MetricFamily]) {
        guard let broker = broker.value.withLock(\.self) else {
            return exchange.respond(HttpResponse(status: 503, text: openingLogs))
        }
        exchange.respond(after: AdminServer.metricsTimeout) {
            HttpResponse(status: 503, text: "an event loop does not respond")
        }
        let waiting = Confined(exchange, to: exchange.server)
        let request = exchange.request
        broker.collectMetrics { [console, environment] sample in
            let found = families(sample)
            // So the charts of the console have values from before the first visit, if something collects the metrics.
            if request.path == "/metrics" { console.activity.add(found, at: environment.clock.wallClock) }
            let response = MetricsPage.response(found, to: request)
            waiting.confinement.post { waiting.value.respond(response) }
        }
    }
}
