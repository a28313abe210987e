// Who may log in at a listener, and how this node logs in at the same listener of others, from the keys `sasl.…` of the configuration.

import Basics
import Bytes
import ClusterImage
import Configuration
import Environment
import Metadata
import Replicas
import Security
import Web
import WireProtocol

extension SaslAccount {
    /// The account by which this node logs in at `listener` of others; nil if it never does.
    init?(_ environment: Environment, _ node: NodeConfiguration, _ listener: String) throws(SecurityError) {
        guard let own = node.ownMechanism(for: listener)?.name, let mechanism = SaslMechanism(own) else { return nil }
        let entry = node.login(listener, own)
        guard entry?.account != nil || mechanism == .bearer && node.hasQuorumPeers else { return nil }
        try self.init(mechanism, entry, files: environment.fileSystem, clock: environment.clock) {
            node.value($0, for: listener, own)?.value
        }
    }
}

extension LoginRules {
    /// The rules of `listener`. Passwords of SCRAM are in the metadata, which `image` returns.
    init(_ node: NodeContext, _ replicas: ReplicaService, _ listener: String) throws(SecurityError) {
        let configuration = node.configuration
        let clock = node.environment.clock
        var users = SaslUsers(
            passwords: configuration.login(listener, "PLAIN")?.users ?? [:], now: { clock.wallClock }
        ) { mechanism, user in
            replicas.image.scramCredential(mechanism.rawValue, user).map {
                ScramCredential(
                    salt: $0.salt.array, storedKey: $0.storedKey.array, serverKey: $0.serverKey.array,
                    iterations: Int($0.iterations))
            }
        }
        if let key = DelegationTokenKey(configuration["delegation.token.secret.key"]) {
            users.delegationToken = { mechanism, id in
                guard let token = replicas.image.delegationToken(id), let owner = Principal(token.owner),
                    !token.isExpired(at: clock.wallClock), let credential = try? key.credential(mechanism, of: id)
                else { return nil }
                let end = Timestamp(milliseconds: min(token.expirationTimestamp, token.maxTimestamp))
                return (SaslUser(owner.name, expiresAt: end, hasDelegationToken: true), credential)
            }
        }
        let mechanisms = configuration.mechanisms(of: listener).compactMap { SaslMechanism($0) }
        if mechanisms.contains(.bearer) { users.tokens = try TokenRules(node, listener) }
        self.init(
            mechanisms: mechanisms, users: users,
            messageMax: configuration.value("sasl.server.max.receive.size", for: listener).flatMap { wholeNumber($0.value) } ?? 1
                << 19,
            rejectionDelay: .milliseconds(Int64(configuration.int("connection.failed.authentication.delay.ms"))))
        for mechanism in mechanisms {
            let time = configuration.value("connections.max.reauth.ms", for: listener, mechanism.name)
            if let time = time.flatMap({ wholeNumber($0.value) }), time > 0 { sessionMax[mechanism] = .milliseconds(time) }
        }
    }
}

extension TokenRules {
    fileprivate init(_ node: NodeContext, _ listener: String) throws(SecurityError) {
        func value(_ key: String) -> String? {
            guard let text = node.configuration.value(key, for: listener, SaslMechanism.bearer.name)?.value, !text.isEmpty else {
                return nil
            }
            return text
        }
        func time(_ key: String) -> Duration {
            .milliseconds(value("sasl.oauthbearer.jwks.endpoint.\(key)").flatMap(wholeNumber) ?? 0)
        }
        let keys: TokenKeys
        if let address = value("sasl.oauthbearer.jwks.endpoint.url") {
            var request = try WebRequest(address)
            let option = "ssl.truststore.location"
            let options = node.configuration.login(listener, SaslMechanism.bearer.name)?.options ?? [:]
            try request.trust(options[option], key: option, node.environment.fileSystem)
            request.setTimeouts(value)
            let times = TokenKeys.Times(
                refresh: max(time("refresh.ms"), .seconds(1)), retry: max(time("retry.backoff.ms"), .milliseconds(10)),
                retryMax: max(time("retry.backoff.max.ms"), .milliseconds(10)))
            keys = TokenKeys(request, times, on: node.controllerLoop, node.logger)
        } else {
            keys = TokenKeys(fixed: [])
        }
        self.init(
            keys: keys, audiences: splitList(value("sasl.oauthbearer.expected.audience") ?? ""),
            issuer: value("sasl.oauthbearer.expected.issuer"))
        clockSkew = .seconds(value("sasl.oauthbearer.clock.skew.seconds").flatMap(wholeNumber) ?? 30)
        userClaim = value("sasl.oauthbearer.sub.claim.name") ?? userClaim
        scopeClaim = value("sasl.oauthbearer.scope.claim.name") ?? scopeClaim
        guard node.configuration.bool("martlet.oauthbearer.accept.unsigned") else { return }
        acceptsUnsigned = true
        node.logger.warning(
            "configuration",
            "anybody can log in as any user: martlet.oauthbearer.accept.unsigned=true accepts tokens without a signature",
            [("listener", listener)])
    }
}
