// One request of the management API while it is handled: finds its route, checks the role of the caller, and responds once. The extensions have
// the handlers. JSON is read and written on the pool.
//
// Owner: the loop of the queues.

import Basics
import Bytes
import Environment
import Metadata
import Operations

final class ApiCall {
    /// What a handler has found or done.
    struct Outcome: Sendable {
        var status = 200
        var value: FieldValue?
        var location: String?
        /// The value is an object with lists, which are not sorted yet.
        var hasLists = false
    }

    /// Requests at one time.
    private static let runningMax = 256
    /// A channel waits for 30 seconds for a leader, and for 60 for a commit.
    private static let errandTime = Duration.seconds(70)

    let host: AmqpHost
    let caller: ApiUser
    let accounts: Accounts
    let method: String
    let query: [String: String]
    let body: FieldTable
    var reason: String?
    /// The parts of the path at the places of its route that have a star.
    private(set) var names: [Name] = []
    private var completion: ((Result<Outcome, ManagementProblem>) -> Void)?
    private var errand: (Errand, timer: TimerToken)?

    init(_ method: String, query: [String: String] = [:], body: FieldTable, by caller: ApiUser, _ host: AmqpHost) {
        (self.method, self.query, self.body, self.caller, self.host) = (method, query, body, caller, host)
        accounts = Accounts(host.context.replicas)
    }

    /// `then` runs on any thread.
    static func serve(
        _ request: ManagementRequest, by caller: ApiUser, _ host: AmqpHost, then: @escaping @Sendable (ManagementResponse) -> Void
    ) {
        guard caller.has(.management) else { return then(ManagementProblem.refused("Not management user").response) }
        guard host.runningCalls < runningMax, host.node.brokerEpoch >= 0 else {
            return then(ManagementProblem.unavailable("the node starts, or has \(runningMax) requests at work: try again").response)
        }
        host.runningCalls += 1
        let respond = { (result: Result<Outcome, ManagementProblem>) in
            host.context.runOnPool({ then(response(result, request)) }) { host.runningCalls -= 1 }
        }
        host.context.runOnPool({ Result { try object(request.body) }.mapError(ManagementProblem.of) }) { parsed in
            switch parsed {
            case .failure(let problem): respond(.failure(problem))
            case .success(let body):
                guard !host.isClosed else { return }
                let call = ApiCall(request.method, query: request.query, body: body, by: caller, host)
                call.reason = request.reason
                call.start(request.path, then: respond)
            }
        }
    }

    private static func object(_ bytes: ByteSlice) throws -> FieldTable {
        guard !bytes.isEmpty else { return [:] }
        let value: JsonValue
        do {
            value = try JsonReader.read(ByteSlice(Array(decodeText(bytes.array).utf8)))
        } catch {
            throw ManagementProblem.invalid("the body is no JSON: \(error)")
        }
        guard let table = try FieldValue(value).table else { throw ManagementProblem.invalid("the body must be an object of JSON") }
        return table
    }

    private static func response(_ result: Result<Outcome, ManagementProblem>, _ request: ManagementRequest) -> ManagementResponse {
        do {
            let outcome = try result.get()
            var response = ManagementResponse(status: outcome.status, location: outcome.location)
            try outcome.value.map {
                request.method == "GET" ? try Selection(query: request.query).apply(to: $0, hasLists: outcome.hasLists) : $0
            }?.json.append(
                to: &response.body)
            return response
        } catch {
            return ManagementProblem.of(error).response
        }
    }

    func start(_ path: [[UInt8]], then: @escaping (Result<Outcome, ManagementProblem>) -> Void) {
        completion = then
        attempt {
            guard path.allSatisfy({ $0.count <= 255 }) else { throw ManagementProblem.invalid("a name may have 255 bytes") }
            let matching = ApiRoute.all.filter { $0.matches(path) }
            guard let route = matching.first(where: { $0.method == method }) else {
                guard matching.isEmpty else {
                    throw ManagementProblem.wrongMethod("expected \(matching.map(\.method).joined(separator: ", "))")
                }
                throw ManagementProblem.missing("Martlet has no such part of the management API")
            }
            guard caller.has(route.role) || caller.name.isEmpty && method == "GET" else {
                throw ManagementProblem.refused("Not \(route.role == .monitoring ? "monitor" : route.role.rawValue) user")
            }
            names = zip(route.parts, path).filter { $0.0 == "*" }.map { Name($1) }
            try route.handle(self)
        }
    }

    // MARK: Responding

    /// An error of `step` is the response.
    func attempt(_ step: () throws -> Void) {
        do { try step() } catch { finish(.failure(.of(error))) }
    }

    private func finish(_ result: Result<Outcome, ManagementProblem>) {
        if let (errand, timer) = errand.take() {
            host.loop.cancel(timer)
            errand.end()
        }
        completion.take()?(result)
    }

    func respond(_ outcome: Outcome) {
        guard let (errand, _) = errand else { return finish(.success(outcome)) }
        errand.close { self.finish(.success(outcome)) }
    }

    func respond(_ object: FieldTable) { respond(Outcome(value: .table(object))) }
    func respond(rows: [FieldTable]) { respond(Outcome(value: .list(rows))) }
    func respond(isNew: Bool) { respond(Outcome(status: isNew ? 201 : 204)) }

    // MARK: Virtual hosts

    private func isAdmitted(to name: Name) -> Bool {
        accounts.admissionError(ClientTerms(user: caller.name, virtualHost: name, isTrusted: caller.isTrusted)) == nil
    }

    func maySee(_ name: Name) -> Bool { caller.has(.monitoring) || isAdmitted(to: name) }

    var hostNames: [Name] { Array(Set(["/", accounts.defaultHost] + host.table.objects(.host).compactMap { $0["name"]?.name })) }

    /// The virtual host that the path names first. An administrator manages all; others need rights there, or only look.
    func virtualHost() throws -> VirtualHost {
        guard accounts.exists(host: names[0]) else {
            throw ManagementProblem.missing("there is no virtual host '\(names[0])'; martlet amqp vhost add makes it")
        }
        guard caller.has(.administrator) || (method == "GET" ? maySee(names[0]) : isAdmitted(to: names[0])) else {
            throw ManagementProblem.refused("User not authorised to access virtual host")
        }
        return host.table.host(names[0])
    }

    /// That of the path, or else all that the caller may see.
    func virtualHosts() throws -> [VirtualHost] {
        names.isEmpty ? hostNames.filter(maySee).map(host.table.host) : [try virtualHost()]
    }

    // MARK: Acting

    /// Returns a channel of the caller in the virtual host of the path. It ends with the response.
    func openErrand(isCarrier: Bool = false) throws -> Errand {
        var terms = ClientTerms(user: caller.name, virtualHost: try virtualHost().name, isTrusted: caller.isTrusted)
        terms.isCarrier = isCarrier
        terms.audit = caller.audit
        terms.isImpersonator = isCarrier || caller.name.isEmpty || caller.tags.contains("impersonator")
        if let error = accounts.admissionError(terms) { throw error }
        let made = Errand(terms, host) { self.finish(.failure(.of($0))) }
        let timer = host.after(ApiCall.errandTime) {
            self.finish(.failure(.unavailable("a leader has not answered in time: start its brokers")))
        }
        errand = (made, timer)
        return made
    }

    /// Has a channel do one method, and responds.
    func perform(_ kind: ClientMethod.Kind, then outcome: Outcome) throws {
        try openErrand().run([Errand.command(kind)]) { _ in self.respond(outcome) }
    }

    func commit(_ change: DefinitionChange, isNew: Bool = false) {
        host.writer.commit(change) { [self] error in
            attempt { if let error { throw error } else { respond(isNew: isNew) } }
        }
    }

    func survey(_ question: FieldTable, of nodes: [NodeId]? = nil, then: @escaping ([FieldTable]) throws -> Void) {
        host.surveys.ask(question, of: nodes) { reports in self.attempt { try then(reports) } }
    }
}
