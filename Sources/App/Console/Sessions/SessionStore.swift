// Console login sessions. They are kept only in memory and do not survive a restart. The admin port and the management
// port (RabbitMQ's management API) each have their own store.

import Basics
import ClientCore
import Environment
import HttpServerIO
import KafkaConnection
import Security
import Synchronization

/// Thread-safe.
final class SessionStore: Sendable {
    /// Beyond this limit, the least recently used session is evicted.
    private static let maxSessions = 100
    private static let idleTimeout: Duration = .seconds(30 * 60)
    private static let maxSessionAge: Duration = .seconds(12 * 3600)

    private struct Session: Sendable {
        let userSession: UserSession
        let begin: Instant
        var usedAt: Instant

        func isExpired(at now: Instant) -> Bool {
            now - usedAt > SessionStore.idleTimeout || now - begin > SessionStore.maxSessionAge
        }
    }

    private struct State: Sendable {
        var sessions: [String: Session] = [:]
        /// The shared session used when no authentication is required.
        var anonymousSession: UserSession?
        var loginThrottle = LoginThrottle()
    }

    private let endpoint: ConsoleEndpoint
    private let environment: Environment
    /// Set on the management port, where everyone logs in as a management API user.
    private let managementAccount: ManagementAccount.Make?
    private let state = Mutex(State())

    init(_ endpoint: ConsoleEndpoint, environment: Environment, managementAccount: ManagementAccount.Make? = nil) {
        self.managementAccount = managementAccount
        self.endpoint = endpoint
        self.environment = environment
    }

    /// Browsers share cookies between the ports of a host, so each port has its own name.
    var cookieName: String { managementAccount == nil ? "martlet" : "martlet-management" }

    /// Returns the user for a session ID, or the anonymous user if authentication is disabled. Returns nil if a login
    /// is required.
    func userSession(session: String?) throws(ClientError) -> UserSession? {
        let now = environment.clock.now
        guard endpoint.requiresAuthentication || managementAccount != nil else { return anonymousSession }
        let (found, ended) = state.withLock { state -> (UserSession?, [UserSession]) in
            let ended = state.sessions.filter { $0.value.isExpired(at: now) }
            for key in ended.keys { state.sessions[key] = nil }
            guard let session, state.sessions[session] != nil else { return (nil, ended.map(\.value.userSession)) }
            state.sessions[session]?.usedAt = now
            return (state.sessions[session]?.userSession, ended.map(\.value.userSession))
        }
        for userSession in ended { userSession.disconnect() }
        // The API authenticates every request, so a changed password or tag must end the session as well.
        if let session, let login = found?.management, try login.account.tags() != login.tags {
            logOut(session)
            return nil
        }
        return found
    }

    private var anonymousSession: UserSession {
        if let existing = state.withLock(\.anonymousSession) { return existing }
        let created = UserSession(endpoint, environment: environment)
        return state.withLock { state in
            let chosen = state.anonymousSession ?? created
            state.anonymousSession = chosen
            return chosen
        }
    }

    func logOut(_ session: String) {
        state.withLock { $0.sessions.removeValue(forKey: session) }?.userSession.disconnect()
    }

    // MARK: Authentication

    /// Authenticates the user and returns the new session ID, or a user-facing error. On the admin port, SASL
    /// authentication must succeed. On the management port, the management API must accept the user, and SASL is
    /// optional and only adds Kafka access.
    func logIn(_ user: String, password: String, request: HttpRequest) -> Result<String, LoginRejection> {
        guard !user.isEmpty, !password.isEmpty else {
            return .failure(LoginRejection(text: "Enter your username and password."))
        }
        var rejection = LoginRejection(text: "Invalid username or password.")
        var management: UserSession.ManagementLogin?
        if let send = managementAccount?(user, password, request) {
            let account = ManagementAccount(send: send, loop: environment.loops[0])
            let tags: [String]?
            do {
                tags = try account.tags()
            } catch {
                return .failure(LoginRejection(text: "The broker cannot be reached: \(error)"))
            }
            guard let tags else {
                return .failure(
                    LoginRejection(text: "Invalid username or password, or the user has no management tag."))
            }
            management = UserSession.ManagementLogin(user: user, account: account, tags: tags)
        }
        for mechanism in mechanisms {
            let userSession = UserSession(
                endpoint, environment: environment, account: SaslAccount(mechanism, user: user, password: password),
                management: management)
            guard let failure = userSession.connect() else { return .success(begin(userSession)) }
            userSession.disconnect()
            if !failure.isAuthenticationFailure {
                rejection = LoginRejection(text: "The broker cannot be reached: \(failure)")
            }
        }
        guard let management else { return .failure(rejection) }
        return .success(begin(UserSession(endpoint, environment: environment, management: management)))
    }

    /// The listener's SASL mechanisms. SCRAM comes first because it does not send the password.
    private var mechanisms: [SaslMechanism] {
        [.scram(.sha512), .scram(.sha256), .plain].filter(endpoint.mechanisms.contains)
    }

    private func begin(_ userSession: UserSession) -> String {
        let key = Secret.make()
        let now = environment.clock.now
        let ended = state.withLock { state in
            state.sessions[key] = Session(userSession: userSession, begin: now, usedAt: now)
            guard state.sessions.count > SessionStore.maxSessions,
                let oldest = state.sessions.min(by: { $0.value.usedAt < $1.value.usedAt })?.key
            else { return nil as UserSession? }
            return state.sessions.removeValue(forKey: oldest)?.userSession
        }
        ended?.disconnect()
        return key
    }

    /// Records a failed login from `address` and returns the response delay. From the third failure on, the delay
    /// doubles from 1 up to 16 seconds, to slow password guessing.
    func recordFailedLogin(from address: String) -> Duration {
        let now = environment.clock.now
        return state.withLock { $0.loginThrottle.delay(for: address, at: now) }
    }

    /// Whether so many failed logins are being delayed that new attempts must be refused. Delayed responses hold
    /// connections that metrics and health checks need.
    var hasTooManyRejections: Bool {
        let now = environment.clock.now
        return state.withLock { $0.loginThrottle.isFull(at: now) }
    }
}

/// A user-facing reason for a failed login.
struct LoginRejection: Error {
    var text: String
}

/// Tracks recent failed logins by client address and computes their backoff.
struct LoginThrottle: Sendable {
    private static let maxAddresses = 1000
    private static let failureWindow: Duration = .seconds(300)
    private static let maxDelaySeconds = 16
    private static let maxWaiting = 16

    /// When each delayed response will be sent.
    private var waiting: [Instant] = []
    private var counts: [String: (count: Int, last: Instant)] = [:]

    mutating func isFull(at now: Instant) -> Bool {
        waiting.removeAll { $0 <= now }
        return waiting.count >= LoginThrottle.maxWaiting
    }

    mutating func delay(for address: String, at now: Instant) -> Duration {
        counts = counts.filter { now - $0.value.last < LoginThrottle.failureWindow }
        if counts.count >= LoginThrottle.maxAddresses, let oldest = counts.min(by: { $0.value.last < $1.value.last }) {
            counts[oldest.key] = nil
        }
        let count = (counts[address]?.count ?? 0) + 1
        counts[address] = (count, now)
        let delay: Duration = .seconds(count < 3 ? 0 : min(LoginThrottle.maxDelaySeconds, 1 << min(count - 3, 4)))
        if delay > .zero { waiting.append(now + delay) }
        return delay
    }
}

extension ClientError {
    /// Whether the broker rejected the credentials.
    fileprivate var isAuthenticationFailure: Bool {
        guard case .channel(.closed(_, .failed(let error))) = self else { return false }
        return error.kind == .notAuthenticated
    }
}
