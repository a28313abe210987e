// Less common SASL settings. The others are in `BrokerKeys+Security`.

extension BrokerKeys {
    static let saslKerberosKinitCmd = Setting<String>(
        "sasl.kerberos.kinit.cmd", default: "/usr/bin/kinit", mode: .perBroker, support: .ignored,
        summary: "The command that renews Kerberos tickets.")
    static let saslKerberosTicketRenewWindowFactor = Setting<Double>(
        "sasl.kerberos.ticket.renew.window.factor", default: "0.8", mode: .perBroker, support: .ignored,
        summary: "The part of a ticket's life after which it is renewed.")
    static let saslKerberosTicketRenewJitter = Setting<Double>(
        "sasl.kerberos.ticket.renew.jitter", default: "0.05", mode: .perBroker, support: .ignored,
        summary: "The random part of the time after which a ticket is renewed.")
    static let saslKerberosMinTimeBeforeRelogin = Setting<Int>(
        "sasl.kerberos.min.time.before.relogin", kind: .long, default: "60000", mode: .perBroker, support: .ignored,
        summary: "The least time between two logins.")
    static let saslLoginRefreshWindowFactor = Setting<Double>(
        "sasl.login.refresh.window.factor", default: "0.8", mode: .perBroker, support: .ignored,
        summary: "The part of a token's life after which it is renewed.")
    static let saslLoginRefreshWindowJitter = Setting<Double>(
        "sasl.login.refresh.window.jitter", default: "0.05", mode: .perBroker, support: .ignored,
        summary: "The random part of the time after which a token is renewed.")
    static let saslLoginRefreshMinPeriodSeconds = Setting<Int>(
        "sasl.login.refresh.min.period.seconds", default: "60", mode: .perBroker, support: .ignored,
        summary: "The least time before a token is renewed.")
    static let saslLoginRefreshBufferSeconds = Setting<Int>(
        "sasl.login.refresh.buffer.seconds", default: "300", mode: .perBroker, support: .ignored,
        summary: "The time that remains to a token when it is renewed.")
    package static let saslLoginConnectTimeoutMs = Setting<Int?>(
        "sasl.login.connect.timeout.ms",
        summary: "How long the issuer of tokens may take to accept a connection; 10 s if not set.")
    package static let saslLoginReadTimeoutMs = Setting<Int?>(
        "sasl.login.read.timeout.ms",
        summary: "How long the issuer of tokens may take to respond; 10 s if not set.")
    static let saslLoginRetryBackoffMs = Setting<Int>(
        "sasl.login.retry.backoff.ms", kind: .long, default: "100", support: .ignored,
        summary: "The wait before the issuer of tokens is asked again.")
    static let saslLoginRetryBackoffMaxMs = Setting<Int>(
        "sasl.login.retry.backoff.max.ms", kind: .long, default: "10000", support: .ignored,
        summary: "The longest wait before a failed request for a token is sent again.")
    package static let saslOauthbearerJwksEndpointRefreshMs = Setting<Int>(
        "sasl.oauthbearer.jwks.endpoint.refresh.ms", kind: .long, default: "3600000",
        summary: "How often the keys of the issuer of tokens are fetched.")
    package static let saslOauthbearerJwksEndpointRetryBackoffMs = Setting<Int>(
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", kind: .long, default: "100",
        summary: "The wait before the keys of the issuer of tokens are fetched again after a failure.")
    package static let saslOauthbearerJwksEndpointRetryBackoffMaxMs = Setting<Int>(
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", kind: .long, default: "10000",
        summary: "The longest wait before the keys of the issuer of tokens are fetched again after a failure.")
    package static let saslOauthbearerClockSkewSeconds = Setting<Int>(
        "sasl.oauthbearer.clock.skew.seconds", default: "30",
        summary: "How far the clock of the issuer of tokens may be off.")
    package static let saslOauthbearerScopeClaimName = Setting<String>(
        "sasl.oauthbearer.scope.claim.name", default: "scope",
        summary: "The claim that holds the scope.")
    package static let saslOauthbearerSubClaimName = Setting<String>(
        "sasl.oauthbearer.sub.claim.name", default: "sub",
        summary: "The claim that holds the name of the user.")
    package static let saslOauthbearerScope = Setting<String?>(
        "sasl.oauthbearer.scope",
        summary: "The scope that tokens are asked for.")
    package static let saslOauthbearerClientCredentialsClientId = Setting<String?>(
        "sasl.oauthbearer.client.credentials.client.id",
        summary: "The client id that tokens are asked with.")
    package static let saslOauthbearerClientCredentialsClientSecret = Setting<String?>(
        "sasl.oauthbearer.client.credentials.client.secret", kind: .password,
        summary: "The secret that tokens are asked with.")
    package static let saslOauthbearerHeaderUrlencode = Setting<Bool>(
        "sasl.oauthbearer.header.urlencode", default: "false",
        summary: "Whether the client id and the secret are URL-encoded in the header of a request for a token.")
    package static let saslOauthbearerJwtRetrieverClass = Setting<String>(
        "sasl.oauthbearer.jwt.retriever.class",
        default: "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever",
        range: .oneOf([
            "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever",
            "org.apache.kafka.common.security.oauthbearer.ClientCredentialsJwtRetriever",
            "org.apache.kafka.common.security.oauthbearer.FileJwtRetriever",
        ]),
        summary: "The class that asks for tokens. Its name is accepted, since Martlet asks for them itself.")
    package static let saslOauthbearerJwtValidatorClass = Setting<String>(
        "sasl.oauthbearer.jwt.validator.class",
        default: "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator",
        range: .oneOf([
            "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator",
            "org.apache.kafka.common.security.oauthbearer.BrokerJwtValidator",
        ]),
        summary: "The class that checks tokens. Its name is accepted, since Martlet has the same checks built in.")
    package static let saslOauthbearerAllowUnverifiedAudience = Setting<Bool>(
        "sasl.oauthbearer.allow.unverified.audience", default: "false",
        summary: "Whether tokens for others are accepted where no audience is expected.")
    package static let saslOauthbearerAllowUnverifiedIssuer = Setting<Bool>(
        "sasl.oauthbearer.allow.unverified.issuer", default: "false",
        summary: "Whether tokens of others are accepted where no issuer is expected.")
    static let saslOauthbearerAssertionAlgorithm = Setting<String>(
        "sasl.oauthbearer.assertion.algorithm", default: "RS256", support: .refused,
        summary: "How assertions are signed: ES256 or RS256.")
    static let saslOauthbearerAssertionClaimAud = Setting<String?>(
        "sasl.oauthbearer.assertion.claim.aud", support: .refused,
        summary: "The audience of assertions.")
    static let saslOauthbearerAssertionClaimExpSeconds = Setting<Int>(
        "sasl.oauthbearer.assertion.claim.exp.seconds", default: "300", range: .between(0, 86400), support: .refused,
        summary: "The life of an assertion.")
    static let saslOauthbearerAssertionClaimIss = Setting<String?>(
        "sasl.oauthbearer.assertion.claim.iss", support: .refused,
        summary: "The issuer of assertions.")
    static let saslOauthbearerAssertionClaimJtiInclude = Setting<Bool>(
        "sasl.oauthbearer.assertion.claim.jti.include", default: "false", support: .refused,
        summary: "Whether each assertion has an id of its own.")
    static let saslOauthbearerAssertionClaimNbfSeconds = Setting<Int>(
        "sasl.oauthbearer.assertion.claim.nbf.seconds", default: "60", range: .between(0, 3600), support: .refused,
        summary: "So long before its making an assertion begins to count.")
    static let saslOauthbearerAssertionClaimSub = Setting<String?>(
        "sasl.oauthbearer.assertion.claim.sub", support: .refused,
        summary: "The subject of assertions.")
    static let saslOauthbearerAssertionFile = Setting<String?>(
        "sasl.oauthbearer.assertion.file", support: .refused,
        summary: "A file that holds an assertion.")
    static let saslOauthbearerAssertionPrivateKeyFile = Setting<String?>(
        "sasl.oauthbearer.assertion.private.key.file", support: .refused,
        summary: "The key that signs assertions.")
    static let saslOauthbearerAssertionPrivateKeyPassphrase = Setting<String?>(
        "sasl.oauthbearer.assertion.private.key.passphrase", kind: .password, support: .refused,
        summary: "The password of that key.")
    static let saslOauthbearerAssertionTemplateFile = Setting<String?>(
        "sasl.oauthbearer.assertion.template.file", support: .refused,
        summary: "A file with further claims of assertions.")

    static let saslSection: [ConfigurationKey] = [
        saslKerberosKinitCmd.key, saslKerberosTicketRenewWindowFactor.key, saslKerberosTicketRenewJitter.key,
        saslKerberosMinTimeBeforeRelogin.key, saslLoginRefreshWindowFactor.key, saslLoginRefreshWindowJitter.key,
        saslLoginRefreshMinPeriodSeconds.key, saslLoginRefreshBufferSeconds.key, saslLoginConnectTimeoutMs.key,
        saslLoginReadTimeoutMs.key, saslLoginRetryBackoffMs.key, saslLoginRetryBackoffMaxMs.key,
        saslOauthbearerJwksEndpointRefreshMs.key, saslOauthbearerJwksEndpointRetryBackoffMs.key,
        saslOauthbearerJwksEndpointRetryBackoffMaxMs.key, saslOauthbearerClockSkewSeconds.key,
        saslOauthbearerScopeClaimName.key, saslOauthbearerSubClaimName.key, saslOauthbearerScope.key,
        saslOauthbearerClientCredentialsClientId.key, saslOauthbearerClientCredentialsClientSecret.key,
        saslOauthbearerHeaderUrlencode.key, saslOauthbearerJwtRetrieverClass.key, saslOauthbearerJwtValidatorClass.key,
        saslOauthbearerAllowUnverifiedAudience.key, saslOauthbearerAllowUnverifiedIssuer.key,
        saslOauthbearerAssertionAlgorithm.key, saslOauthbearerAssertionClaimAud.key,
        saslOauthbearerAssertionClaimExpSeconds.key, saslOauthbearerAssertionClaimIss.key,
        saslOauthbearerAssertionClaimJtiInclude.key, saslOauthbearerAssertionClaimNbfSeconds.key,
        saslOauthbearerAssertionClaimSub.key, saslOauthbearerAssertionFile.key,
        saslOauthbearerAssertionPrivateKeyFile.key, saslOauthbearerAssertionPrivateKeyPassphrase.key,
        saslOauthbearerAssertionTemplateFile.key,
    ]
}
