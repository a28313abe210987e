// The beginning of a connection: the protocol header, the login, the limits, and the virtual host.

import Authorization
import Basics
import Bytes

struct Handshake {
    /// The longest frame until the limits are agreed, and the lowest limit.
    static let frameMin = 8192
    private static let offer = (channels: UInt16(2047), frame: UInt32(131_072), heartbeat: UInt16(60))
    private static let capabilities: [Name] = [
        "publisher_confirms", "exchange_exchange_bindings", "basic.nack", "consumer_cancel_notify", "connection.blocked",
        "consumer_priorities", "authentication_failure_close", "per_consumer_qos", "direct_reply_to",
    ]

    private enum Awaited {
        case login, verdict, limits, virtualHost, nothing
    }

    /// What the session does after a method.
    enum Step {
        case send(ByteSlice)
        /// Finds out whether the client is who it says, and calls `logIn`. Nil for a mechanism or a response that is not understood.
        case check(Accounts.Claim?)
        case nothing
    }

    private var awaited = Awaited.login
    private let accounts: Accounts
    private let auditLog: AuditLog
    private var source: AuditSource
    /// The user name that the client has sent, before it is checked.
    private var claimedUser: Name = ""
    private(set) var mechanism: Name = ""
    /// What is kept of those that the client has sent.
    private(set) var properties: FieldTable = [:]
    private(set) var terms = ClientTerms(frameMax: Handshake.frameMin)
    private(set) var heartbeat = Duration.zero
    private(set) var software: ClientSoftware?
    /// Whether the client understands connection.close now. Others only see their connection end.
    private(set) var takesErrors = false
    /// What only the log says of a refused login.
    private(set) var loginProblem: String?

    init(_ accounts: Accounts, auditLog: AuditLog, source: AuditSource) {
        self.accounts = accounts
        self.auditLog = auditLog
        self.source = source
    }

    var isComplete: Bool { awaited == .nothing }

    /// The response to the protocol header.
    static func start(cluster: String, hasCertificate: Bool) -> ByteSlice {
        Frame.method(MethodId(10, 10), on: 0) {
            $0.write([0, 9])
            $0.write(table: [
                "product": .text("Martlet"), "version": .text(programVersion), "platform": .text("Swift"),
                "cluster_name": .text(cluster),
                "capabilities": .table(FieldTable(capabilities.map { FieldTable.Field(name: $0, value: .bool(true)) })),
            ])
            $0.write(long: Array(("PLAIN AMQPLAIN ANONYMOUS" + (hasCertificate ? " EXTERNAL" : "")).utf8))
            $0.write(long: Array("en_US".utf8))
        }
    }

    mutating func handle(_ command: Command) throws(AmqpError) -> Step {
        switch (awaited, command.method.kind, command.channel) {
        case (.login, .startOk(let properties, let mechanism, let response), 0):
            read(properties)
            (awaited, self.mechanism) = (.verdict, mechanism)
            let claim = Handshake.claim(mechanism, response)
            if case .password(let user, _) = claim { claimedUser = user }
            return .check(claim)
        case (.limits, .tuneOk(let channels, let frame, let seconds), 0):
            guard (1...Handshake.offer.channels).contains(channels),
                (Handshake.frameMin...Int(Handshake.offer.frame)).contains(Int(frame))
            else {
                throw AmqpError(
                    .notAllowed,
                    "the client asks for channel_max \(channels) and frame_max \(frame); expected 1 to \(Handshake.offer.channels), and"
                        + " \(Handshake.frameMin) to \(Handshake.offer.frame)")
            }
            (terms.channelsMax, terms.frameMax, heartbeat) = (Int(channels), Int(frame), .seconds(Int(seconds)))
            (awaited, takesErrors) = (.virtualHost, true)
            return .nothing
        case (.virtualHost, .open(let name), 0):
            terms.virtualHost = name
            let error = accounts.admissionError(terms)
            terms.audit?.record(
                "CONNECT", .virtualHost(name), request: "connection.open", isAllowed: error == nil,
                rule: error?.explanation ?? "vhost access")
            if let error {
                loginProblem = "\(error.explanation); see martlet amqp vhost add, and martlet amqp rights set"
                throw error.at(command.method.id)
            }
            awaited = .nothing
            return .send(Frame.method(command.method.responseId, on: 0) { $0.write(name: "") })
        default: throw AmqpError(.commandInvalid, "unexpected method before the connection is open").at(command.method.id)
        }
    }

    private mutating func read(_ properties: FieldTable) {
        func has(_ capability: Name) -> Bool {
            if case .table(let table) = properties["capabilities"] { table[capability] == .bool(true) } else { false }
        }
        (terms.takesCancels, terms.takesBlocks) = (has("consumer_cancel_notify"), has("connection.blocked"))
        takesErrors = has("authentication_failure_close")
        terms.changesPrefetch = properties["product"]?.string == "py-amqp"
        self.properties = properties.summary + ["capabilities": .table(properties["capabilities"]?.table?.summary ?? [:])]
        let said = (["connection_name", "product", "version"] as [Name]).map { properties[$0]?.name?.description ?? "" }
        software = ClientSoftware(clientId: said[0], name: said[1], version: said[2])
        source.clientId = said[0]
    }

    /// Returns the response to a good login.
    mutating func logIn(_ user: Name) -> ByteSlice {
        (terms.user, terms.isTrusted, awaited, takesErrors) = (user, accounts.isTrusted(user), .limits, false)
        terms.audit = AmqpAudit(log: auditLog, user: user, source: source)
        terms.isImpersonator = accounts.tags(of: user).contains("impersonator")
        return Frame.method(MethodId(10, 30), on: 0) {
            $0.writeInteger(Handshake.offer.channels)
            $0.writeInteger(Handshake.offer.frame)
            $0.writeInteger(Handshake.offer.heartbeat)
        }
    }

    mutating func refuse(_ reason: String) -> AmqpError {
        loginProblem = reason
        AmqpAudit(log: auditLog, user: claimedUser, source: source).recordRefusedLogin(
            request: "connection.start-ok", reason: reason)
        return AmqpError(
            .accessRefused, "Login was refused using authentication mechanism \(mechanism). For details see the broker logfile.")
    }

    private static func claim(_ mechanism: Name, _ response: [UInt8]) -> Accounts.Claim? {
        switch mechanism {
        case "PLAIN":
            let parts = response.split(separator: 0, omittingEmptySubsequences: false)
            return parts.count == 3 && parts[1].count <= 255 ? .password(user: Name(parts[1]), Array(parts[2])) : nil
        case "AMQPLAIN":
            var reader = FieldReader(ByteSlice(response))
            guard let fields = try? reader.fields(), let user = fields["LOGIN"]?.name, case .text(let password) = fields["PASSWORD"]
            else {
                return nil
            }
            return .password(user: user, password)
        case "ANONYMOUS": return .password(user: "guest", Array("guest".utf8))
        case "EXTERNAL": return .certificate
        default: return nil
        }
    }
}
