// A management API request in progress: matches the route, checks the caller's role and responds once. Handlers are in
// extensions. JSON is parsed and serialized on the thread pool.
//
// A caller with an empty name came over the Kafka protocol, as the CLI does, and has already been authorized there. It
// may use every GET route.
//
// Owner: the queue loop.

import Basics
import Bytes
import DataPath
import Environment
import MetadataService

final class ApiCall {
    /// A handler's result.
    struct Outcome: Sendable {
        var status = 200
        var value: FieldValue?
        var location: String?
        /// Whether the value is an object whose list fields still need sorting.
        var hasLists = false
    }

    /// The limit on concurrent requests.
    private static let maxConcurrentCalls = 256
    /// Longer than a channel's own timeouts: 30 seconds for a queue leader and 60 for a commit.
    private static let channelTimeout = Duration.seconds(70)

    let engine: AmqpEngine
    let caller: ApiUser
    let accounts: Accounts
    let method: String
    let query: [String: String]
    let body: FieldTable
    /// The reason to send to clients whose connections this request closes.
    var reason: String?
    /// The path segments that match the route's wildcards.
    private(set) var pathParameters: [ShortString] = []
    private var completion: ((Result<Outcome, ManagementError>) -> Void)?
    private var internalChannel: (InternalChannel, timer: TimerToken)?

    init(_ method: String, query: [String: String] = [:], body: FieldTable, by caller: ApiUser, engine: AmqpEngine) {
        self.method = method
        self.query = query
        self.body = body
        self.caller = caller
        self.engine = engine
        accounts = Accounts(engine.context.replicas)
    }

    /// `completion` runs on any thread, or not at all if the node stops.
    static func serve(
        _ request: ManagementRequest, by caller: ApiUser, engine: AmqpEngine,
        completion: @escaping @Sendable (ManagementResponse) -> Void
    ) {
        guard caller.has(.management) else {
            return completion(ManagementError.unauthorized("Not management user").response)
        }
        guard engine.activeApiCallCount < maxConcurrentCalls, engine.node.brokerEpoch >= 0 else {
            return completion(
                ManagementError.unavailable(
                    "the node is starting or already has \(maxConcurrentCalls) requests in progress: try again"
                )
                .response)
        }
        engine.activeApiCallCount += 1
        let respond = { (result: Result<Outcome, ManagementError>) in
            engine.context.runOnPool({ completion(response(result, request: request)) }) {
                engine.activeApiCallCount -= 1
            }
        }
        engine.context.runOnPool({ Result { try object(request.body) }.mapError(ManagementError.of) }) { parsed in
            switch parsed {
            case .failure(let problem): respond(.failure(problem))
            case .success(let body):
                guard !engine.isClosed else { return }
                let call = ApiCall(request.method, query: request.query, body: body, by: caller, engine: engine)
                call.reason = request.reason
                call.start(request.path, onResult: respond)
            }
        }
    }

    private static func object(_ bytes: ByteSlice) throws -> FieldTable {
        guard !bytes.isEmpty else { return [:] }
        let value: Json
        do {
            value = try JsonReader.read(ByteSlice(Array(decodeText(bytes.array).utf8)))
        } catch {
            throw ManagementError.badRequest("the request body is not valid JSON: \(error)")
        }
        guard let table = try FieldValue(value).table else {
            throw ManagementError.badRequest("the request body must be a JSON object")
        }
        return table
    }

    private static func response(_ result: Result<Outcome, ManagementError>, request: ManagementRequest)
        -> ManagementResponse
    {
        do {
            let outcome = try result.get()
            var response = ManagementResponse(status: outcome.status, location: outcome.location)
            try outcome.value.map {
                request.method == "GET"
                    ? try ApiListOptions(query: request.query).apply(to: $0, hasLists: outcome.hasLists) : $0
            }?.json.append(
                to: &response.body)
            return response
        } catch {
            return ManagementError.of(error).response
        }
    }

    func start(_ path: [[UInt8]], onResult: @escaping (Result<Outcome, ManagementError>) -> Void) {
        completion = onResult
        attempt {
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
            try route.handle(self)
        }
    }

    // MARK: Responding

    /// Runs `step` and turns a thrown error into the response.
    func attempt(_ step: () throws -> Void) {
        do { try step() } catch { finish(.failure(.of(error))) }
    }

    private func finish(_ result: Result<Outcome, ManagementError>) {
        if let (internalChannel, timer) = internalChannel.take() {
            engine.loop.cancel(timer)
            internalChannel.end()
        }
        completion.take()?(result)
    }

    func respond(_ outcome: Outcome) {
        guard let (internalChannel, _) = internalChannel else { return finish(.success(outcome)) }
        internalChannel.close { self.finish(.success(outcome)) }
    }

    func respond(_ object: FieldTable) { respond(Outcome(value: .table(object))) }
    func respond(rows: [FieldTable]) { respond(Outcome(value: .list(rows))) }
    func respond(isNew: Bool) { respond(Outcome(status: isNew ? 201 : 204)) }

    // MARK: Virtual hosts

    private func isAdmitted(to name: ShortString) -> Bool {
        accounts.admissionError(ConnectionParameters(user: caller.name, virtualHost: name, isTrusted: caller.isTrusted))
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

    /// Opens an internal channel as the caller in the path's virtual host. It closes with the response.
    func openChannel(requeuesAsUndelivered: Bool = false) throws -> InternalChannel {
        var parameters = ConnectionParameters(
            user: caller.name, virtualHost: try virtualHost().name, isTrusted: caller.isTrusted)
        parameters.requeuesAsUndelivered = requeuesAsUndelivered
        parameters.audit = caller.audit
        parameters.isImpersonator = requeuesAsUndelivered || caller.name.isEmpty || caller.tags.contains("impersonator")
        if let error = accounts.admissionError(parameters) { throw error }
        let created = InternalChannel(parameters, engine: engine) { self.finish(.failure(.of($0))) }
        let timer = engine.after(ApiCall.channelTimeout) {
            self.finish(
                .failure(
                    .unavailable("timed out waiting for a queue leader: check that the queue's brokers are running")))
        }
        internalChannel = (created, timer)
        return created
    }

    /// Runs one AMQP method on an internal channel and responds.
    func perform(_ kind: ClientMethod.Kind, outcome: Outcome) throws {
        try openChannel().run([InternalChannel.command(kind)]) { _ in self.respond(outcome) }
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
        engine.clusterQueries.send(request, of: nodes) { reports in self.attempt { try completion(reports) } }
    }
}
