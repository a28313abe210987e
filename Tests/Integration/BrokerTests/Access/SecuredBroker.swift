// Settings for a broker with SASL and an authorizer, and helpers for authenticated test clients.

import Acl
import Basics
import Bytes
import KafkaProtocol

enum SecuredBroker {
    static let anna = Principal(user: "anna")

    private static let jaasConfig =
        "org.apache.kafka.common.security.plain.PlainLoginModule required username=admin password=a user_admin=a user_anna=b;"

    /// Defines two users: the super user `admin`, and `anna`, who starts with no permissions.
    static let settings = [
        "listeners": "CLIENTS://127.0.0.1:0,CONTROLLER://127.0.0.1:0", "controller.listener.names": "CONTROLLER",
        "listener.security.protocol.map": "CLIENTS:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
        "inter.broker.listener.name": "CLIENTS", "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.inter.broker.protocol": "PLAIN", "sasl.mechanism.controller.protocol": "PLAIN",
        "listener.name.clients.plain.sasl.jaas.config": jaasConfig,
        "listener.name.controller.plain.sasl.jaas.config": jaasConfig,
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:admin",
        "delegation.token.secret.key": "secret", "group.initial.rebalance.delay.ms": "0",
        "offsets.topic.num.partitions": "1",
        "transaction.state.log.num.partitions": "1", "transaction.state.log.min.isr": "1",
    ]
}

extension Peer {
    /// Connects and authenticates with SASL/PLAIN as `admin` or `anna`.
    convenience init(port: UInt16, as user: String) throws {
        try self.init(port: port)
        _ = try call(SaslHandshakeRequest { $0.mechanism = "PLAIN" }, version: 1)
        let password = user == "admin" ? "a" : "b"
        let response = try call(SaslAuthenticateRequest { $0.authBytes = text("\0\(user)\0\(password)") }, version: 2)
        guard response.errorCode == .none else { throw TestFailure("\(user) could not log in: \(response.errorCode)") }
    }

    /// Sends a request and returns the raw response frame.
    func exchange(_ request: some RequestMessage, version: Int16) throws -> ByteSlice {
        send(request, version: version)
        guard case .frame(let frame) = receive() else { throw TestFailure("no response to \(type(of: request))") }
        return frame
    }

    func allow(_ rules: [AclBinding]) throws {
        guard !rules.isEmpty else { return }
        let results = try call(CreateAclsRequest { $0.creations = rules.map(\.creation) }, version: 3).results
        guard results.allSatisfy({ $0.errorCode == .none }) else { throw TestFailure("no rules were made: \(results)") }
    }

    func deleteAllAcls() throws {
        let results = try call(DeleteAclsRequest { $0.filters = [AclFilter().deleteFilter] }, version: 3).filterResults
        guard results.allSatisfy({ $0.errorCode == .none }) else {
            throw TestFailure("no rules were deleted: \(results)")
        }
    }
}
