// Who is logged in. Sessions are in memory alone, and end with the process.

import Basics
import Channel
import Client
import Environment
import Http
import Security
import Synchronization

/// Any thread may call.
final class People: Sendable {
    /// One more login ends the session that was not used for the longest time.
    private static let countMax = 100
    private static let idleMax: Duration = .seconds(30 * 60)
    private static let sessionMax: Duration = .seconds(12 * 3600)

    private struct Session: Sendable {
        let person: Person
        let begin: Instant
        var usedAt: Instant

        func hasEnded(at now: Instant) -> Bool { now - usedAt > People.idleMax || now - begin > People.sessionMax }
    }

    private struct State: Sendable {
        var sessions: [String: Session] = [:]
        /// The only one where nobody logs in.
        var everybody: Person?
        var rejections = Rejections()
    }

    private let entry: ConsoleEntry
    private let environment: Environment
    /// Set on the management port, where everyone logs in as a management API user.
    private let managementAccount: ManagementAccount.Make?
    private let state = Mutex(State())

    init(_ entry: ConsoleEntry, _ environment: Environment, managementAccount: ManagementAccount.Make? = nil) {
        self.managementAccount = managementAccount
        self.entry = entry
        self.environment = environment
    }

    /// Browsers share cookies between the ports of a host, so each port has its own name.
    var cookieName: String { managementAccount == nil ? "martlet" : "martlet-management" }

    /// The person with this session; without logins, everybody. Nil if a login is needed.
    func person(session: String?) throws(ClientError) -> Person? {
        let now = environment.clock.now
        guard entry.asksForLogin || managementAccount != nil else { return everybody }
        let (found, ended) = state.withLock { state -> (Person?, [Person]) in
            let ended = state.sessions.filter { $0.value.hasEnded(at: now) }
            for key in ended.keys { state.sessions[key] = nil }
            guard let session, state.sessions[session] != nil else { return (nil, ended.map(\.value.person)) }
            state.sessions[session]?.usedAt = now
            return (state.sessions[session]?.person, ended.map(\.value.person))
        }
        for person in ended { person.leave() }
        // The API authenticates every request, so a changed password or tag must end the session as well.
        if let session, let login = found?.management, try login.account.tags() != login.tags {
            logOut(session)
            return nil
        }
        return found
    }

    private var everybody: Person {
        if let known = state.withLock(\.everybody) { return known }
        let made = Person(entry, environment)
        return state.withLock { state in
            let chosen = state.everybody ?? made
            state.everybody = chosen
            return chosen
        }
    }

    /// Ends a session.
    func logOut(_ session: String) { state.withLock { $0.sessions.removeValue(forKey: session) }?.person.leave() }

    // MARK: Logins

    /// Logs in at the node, as any client does, and returns the new session. Fails with a text for the person.
    func logIn(_ user: String, _ password: String, request: HttpRequest) -> Result<String, LoginRejection> {
        guard !user.isEmpty, !password.isEmpty else { return .failure(LoginRejection(text: "Enter your name and your password.")) }
        var rejection = LoginRejection(text: "The name or the password is wrong.")
        var management: Person.ManagementLogin?
        if let send = managementAccount?(user, password, request) {
            let account = ManagementAccount(send: send, loop: environment.loops[0])
            let tags: [String]?
            do {
                tags = try account.tags()
            } catch {
                return .failure(LoginRejection(text: "The broker cannot be reached: \(error)"))
            }
            guard let tags else {
                return .failure(LoginRejection(text: "The name or the password is wrong, or the user has no management tag."))
            }
            management = Person.ManagementLogin(user: user, account: account, tags: tags)
        }
        for mechanism in mechanisms {
            let person = Person(
                entry, environment, account: SaslAccount(mechanism, user: user, password: password), management: management)
            guard let failure = person.connectionFailure() else { return .success(begin(person)) }
            person.leave()
            if !failure.isRefusedLogin { rejection = LoginRejection(text: "The broker cannot be reached: \(failure)") }
        }
        guard let management else { return .failure(rejection) }
        return .success(begin(Person(entry, environment, management: management)))
    }

    /// The mechanisms of the listener. Those that do not send the password come first.
    private var mechanisms: [SaslMechanism] {
        [.scram(.sha512), .scram(.sha256), .plain].filter(entry.mechanisms.contains)
    }

    private func begin(_ person: Person) -> String {
        let (key, now) = (Secret.make(), environment.clock.now)
        let ended = state.withLock { state in
            state.sessions[key] = Session(person: person, begin: now, usedAt: now)
            guard state.sessions.count > People.countMax,
                let oldest = state.sessions.min(by: { $0.value.usedAt < $1.value.usedAt })?.key
            else { return nil as Person? }
            return state.sessions.removeValue(forKey: oldest)?.person
        }
        ended?.leave()
        return key
    }

    /// How long the response to a refused login from `address` waits: longer with each, so that nobody can try many passwords.
    func delayAfterRejection(from address: String) -> Duration {
        let now = environment.clock.now
        return state.withLock { $0.rejections.delay(for: address, at: now) }
    }

    /// Whether so many refused logins wait for their responses that others must wait, too: the waiting ones hold connections,
    /// which metrics and health checks need.
    var hasTooManyRejections: Bool {
        let now = environment.clock.now
        return state.withLock { $0.rejections.isFull(at: now) }
    }
}

/// Why somebody is not logged in.
struct LoginRejection: Error {
    var text: String
}

/// Refused logins of the last minutes by address.
struct Rejections: Sendable {
    private static let addressesMax = 1000
    private static let memory: Duration = .seconds(300)
    private static let delayMax = 16
    private static let waitingMax = 16

    /// When the responses that wait will leave.
    private var waiting: [Instant] = []
    private var counts: [String: (count: Int, last: Instant)] = [:]

    mutating func isFull(at now: Instant) -> Bool {
        waiting.removeAll { $0 <= now }
        return waiting.count >= Rejections.waitingMax
    }

    mutating func delay(for address: String, at now: Instant) -> Duration {
        counts = counts.filter { now - $0.value.last < Rejections.memory }
        if counts.count >= Rejections.addressesMax, let oldest = counts.min(by: { $0.value.last < $1.value.last }) {
            counts[oldest.key] = nil
        }
        let count = (counts[address]?.count ?? 0) + 1
        counts[address] = (count, now)
        let delay: Duration = .seconds(count < 3 ? 0 : min(Rejections.delayMax, 1 << min(count - 3, 4)))
        if delay > .zero { waiting.append(now + delay) }
        return delay
    }
}

extension ClientError {
    /// Whether the broker has refused the name or the password.
    fileprivate var isRefusedLogin: Bool {
        guard case .channel(.closed(_, .failed(let error))) = self else { return false }
        return error.kind == .notAuthenticated
    }
}
