// A management API request in progress: matches the route, checks the caller's role and responds once. Handlers are in
// extensions. JSON is parsed and serialized on the thread pool. The request draws on the node's memory budget until
// its response has been sent.
//
// A caller with an empty name came over the Kafka protocol, as the CLI does, and has already been authorized there. It
// may use every GET route.
//
// Owner: the primary loop.

import AmqpEncoding
import Basics
import Bytes
import DataPath
import Environment
import MetadataService
import QueueEngine

final class ApiCall {
    /// A handler's result.
    struct Outcome: Sendable {
        var status = 200
        var value: FieldValue?
        var location: String?
        /// The encoded body, instead of `value`.
        var json: JsonChunks?
    }

    /// The limit on concurrent requests.
    private static let maxConcurrentCalls = 256
    /// The memory that a parsed body may take even if the budget is very small. It fits the CLI's largest request.
    private static let minBodyMemoryBytes = 24 << 20
    /// Longer than a channel's own timeouts: 30 seconds for a queue leader and 60 for a commit.
    private static let channelTimeout = Duration.seconds(70)

    let engine: LoopEngine
    let caller: ApiUser
    let accounts: Accounts
    let method: String
    let query: [String: String]
    private(set) var body: FieldTable
    let memory: ManagementMemory
    /// The part of `memory` that is known to be in use.
    var usedBytes = 0
    /// The reason to send to clients whose connections this request closes.
    var reason: String?
    /// The path segments that match the route's wildcards.
    private(set) var pathParameters: [ShortString] = []
    private var completion: ((Result<Outcome, ManagementError>) -> Void)?
    /// Brokers that missed a query. They are not asked again, so that each delays the request only once.
    private var silentBrokers: Set<NodeId> = []
    private var opened: (queues: CallbackSession, channel: CallbackChannel, timer: TimerToken)?

    init(_ method: String, query: [String: String] = [:], body: FieldTable, by caller: ApiUser, engine: LoopEngine) {
        self.method = method
        self.query = query
        self.body = body
        self.caller = caller
        self.engine = engine
        accounts = Accounts(engine.context.replicas)
        memory = ManagementMemory(engine.node.memory)
    }

    var listOptions: ApiListOptions { ApiListOptions(query: method == "GET" ? query : [:]) }

    /// `completion` runs on any thread, or not at all if the node stops.
    static func serve(
        _ request: ManagementRequest, by caller: ApiUser, engine: LoopEngine,
        completion: @escaping @Sendable (ManagementResponse) -> Void
    ) {
        guard caller.has(.management) else {
            return completion(ManagementError.unauthorized("Not management user").response)
        }
        guard engine.management.callCount < maxConcurrentCalls, engine.node.brokerEpoch >= 0 else {
            return completion(
                ManagementError.unavailable(
                    "the node is starting or already has \(maxConcurrentCalls) requests in progress: try again"
                )
                .response)
        }
        engine.management.callCount += 1
        let call = ApiCall(request.method, query: request.query, body: [:], by: caller, engine: engine)
        call.reason = request.reason
        call.completion = { [options = call.listOptions, memory = call.memory, budget = engine.node.memory] result in
            engine.context.runOnPool({ completion(response(result, options: options, budget: budget)) }) {
                memory.resize(to: 0)
                engine.management.callCount -= 1
            }
        }
        call.attempt {
            let route = try call.route(for: request.path)
            call.parse(RequestBody(bytes: request.body)) { try route.handle(call) }
        }
    }

    private func parse(_ text: RequestBody, then step: @escaping () throws -> Void) {
        guard !text.bytes.isEmpty, method != "GET" else { return schedule(step) }
        let limit = max(engine.node.memory.limit / 4 * 3, ApiCall.minBodyMemoryBytes)
        runOnPool({ try text.memoryBytes(limit: limit) }) { [self] byteCount in
            reserve(byteCount) { [self] in
                try use(byteCount)
                runOnPool({ try text.object() }) { [self] object in
                    body = object
                    schedule(step)
                }
            }
        }
    }

    private static func response(
        _ result: Result<Outcome, ManagementError>, options: ApiListOptions, budget: MemoryBudget
    ) -> ManagementResponse {
        switch result {
        case .failure(let error): return error.response
        case .success(let outcome):
            var json = outcome.json ?? JsonChunks()
            if let value = outcome.value { json.append(value.table.map { .table(options.columns(of: $0)) } ?? value) }
            return ManagementResponse(
                status: outcome.status, chunks: json.chunks, location: outcome.location,
                memory: ManagementMemory(budget, byteCount: json.byteCount))
        }
    }

    func start(_ path: [[UInt8]], onResult: @escaping (Result<Outcome, ManagementError>) -> Void) {
        completion = onResult
        attempt { try route(for: path).handle(self) }
    }

    /// Finds the route, checks the caller's role and sets the path parameters.
    private func route(for path: [[UInt8]]) throws -> ApiRoute {
        guard path.allSatisfy({ $0.count <= 255 }) else {
            throw ManagementError.badRequest("names must not exceed 255 bytes")
        }
        let matching = ApiRoute.all.filter { $0.matches(path) }
        guard let route = matching.first(where: { $0.method == method }) else {
            guard matching.isEmpty else {
                throw ManagementError.methodNotAllowed("expected \(matching.map(\.method).joined(separator: ", "))")
            }
            throw ManagementError.notFound("Martlet does not support this management API endpoint")
        }
        guard caller.has(route.role) || caller.name.isEmpty && method == "GET" else {
            throw ManagementError.unauthorized(
                "Not \(route.role == .monitoring ? "monitor" : route.role.rawValue) user")
        }
        pathParameters = zip(route.parts, path).filter { $0.0 == "*" }.map { ShortString($1) }
        return route
    }

    // MARK: Responding

    /// Runs `step` and turns a thrown error into the response. Does nothing once the request has ended.
    func attempt(_ step: () throws -> Void) {
        guard completion != nil, !engine.isClosed else { return }
        do { try step() } catch { finish(.failure(.of(error))) }
    }

    private func finish(_ result: Result<Outcome, ManagementError>) {
        if let opened = opened.take() {
            engine.loop.cancel(opened.timer)
            opened.queues.abort()
        }
        guard let completion = completion.take() else { return }
        // The object may be missing because of a removal that still waits for some broker.
        guard method == "DELETE", case .failure(let error) = result, error.isNotFound,
            let offset = engine.writer.unpropagatedEnd
        else { return completion(result) }
        engine.writer.propagate(upTo: offset) { completion(result) }
    }

    func respond(_ outcome: Outcome) {
        guard let opened else { return finish(.success(outcome)) }
        opened.channel.close { self.finish(.success(outcome)) }
    }

    func respond(_ object: FieldTable) { respond(Outcome(value: .table(object))) }
    func respond(isNew: Bool) { respond(Outcome(status: isNew ? 201 : 204)) }

    // MARK: Virtual hosts

    private func isAdmitted(to name: ShortString) -> Bool {
        accounts.admissionError(SessionOptions(user: caller.name, virtualHost: name, isTrusted: caller.isTrusted))
            == nil
    }

    func canView(_ name: ShortString) -> Bool { caller.has(.monitoring) || isAdmitted(to: name) }

    var hostNames: [ShortString] {
        Array(
            Set(
                ["/", accounts.defaultVirtualHost] + engine.table.objects(.host).compactMap { $0["name"]?.shortString })
        )
    }

    /// The virtual host in the path. Callers need permissions on it, except administrators and, for GET, monitoring
    /// users.
    func virtualHost() throws -> VirtualHost {
        guard accounts.exists(host: pathParameters[0]) else {
            throw ManagementError.notFound(
                "virtual host '\(pathParameters[0])' does not exist; create it with martlet amqp vhost add")
        }
        guard
            caller.has(.administrator)
                || (method == "GET" ? canView(pathParameters[0]) : isAdmitted(to: pathParameters[0]))
        else {
            throw ManagementError.unauthorized("User not authorised to access virtual host")
        }
        return engine.table.host(pathParameters[0])
    }

    /// The virtual host in the path or, if there is none, all that are visible to the caller.
    func virtualHosts() throws -> [VirtualHost] {
        pathParameters.isEmpty ? hostNames.filter(canView).map(engine.table.host) : [try virtualHost()]
    }

    // MARK: Operations

    /// Opens a channel as the caller in the path's virtual host, so that the usual validation and permission checks
    /// apply. It closes with the response.
    func openChannel(requeuesAsUndelivered: Bool = false) throws -> CallbackChannel {
        var options = SessionOptions(
            user: caller.name, virtualHost: try virtualHost().name, isTrusted: caller.isTrusted)
        options.requeuesAsUndelivered = requeuesAsUndelivered
        options.audit = caller.audit
        options.isImpersonator = requeuesAsUndelivered || caller.name.isEmpty || caller.tags.contains("impersonator")
        if let error = accounts.admissionError(options) { throw error }
        let queues = CallbackSession(options: options, engine: engine)
        queues.onStatus = { if case .failed(let error) = $0.end { self.finish(.failure(.of(error))) } }
        let channel = queues.openChannel()
        let timer = engine.after(ApiCall.channelTimeout) {
            self.finish(
                .failure(
                    .unavailable("timed out waiting for a queue leader: check that the queue's brokers are running")))
        }
        opened = (queues, channel, timer)
        return channel
    }

    /// Continues with `next`, unless this or an earlier operation on the channel fails.
    func run(_ operation: QueueOperation, on channel: CallbackChannel, next: @escaping (SessionResponse) throws -> Void)
    {
        channel.request(operation) { result in self.attempt { try next(result.get()) } }
    }

    /// Runs one operation on a new channel and responds.
    func perform(_ operation: QueueOperation, outcome: Outcome) throws {
        run(operation, on: try openChannel()) { _ in self.respond(outcome) }
    }

    func commit(_ change: DefinitionChange, isNew: Bool = false) {
        engine.writer.commit(change) { [self] error in
            attempt { if let error { throw error } else { respond(isNew: isNew) } }
        }
    }

    /// Gathers reports from `nodes`, or from all brokers if nil. Brokers that do not respond in time are omitted.
    func queryBrokers(
        _ request: FieldTable, of nodes: [NodeId]? = nil, completion: @escaping ([FieldTable]) throws -> Void
    ) {
        let targets = (nodes ?? engine.clusterQueries.allBrokers).filter { !silentBrokers.contains($0) }
        engine.clusterQueries.send(
            request, of: targets, onTimeout: { self.silentBrokers.formUnion($0) },
            completion: { reports in
                self.schedule { try completion(reports) }
            })
    }
}
