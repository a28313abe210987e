// Less common SASL settings. The others are in `BrokerKeys+Security`.

extension BrokerKeys {
    static let saslKerberosKinitCmd = Setting<String>(
        "sasl.kerberos.kinit.cmd", default: "/usr/bin/kinit", mode: .perBroker, support: .ignored,
        summary: "The command that renews Kerberos tickets.")
    static let saslKerberosTicketRenewWindowFactor = Setting<Double>(
        "sasl.kerberos.ticket.renew.window.factor", default: "0.8", mode: .perBroker, support: .ignored,
        summary: "The fraction of a Kerberos ticket's lifetime after which it is renewed.")
    static let saslKerberosTicketRenewJitter = Setting<Double>(
        "sasl.kerberos.ticket.renew.jitter", default: "0.05", mode: .perBroker, support: .ignored,
        summary: "The random jitter added to the Kerberos ticket renewal time.")
    static let saslKerberosMinTimeBeforeRelogin = Setting<Int>(
        "sasl.kerberos.min.time.before.relogin", kind: .long, default: "60000", mode: .perBroker, support: .ignored,
        summary: "The minimum time between Kerberos login attempts.")
    static let saslLoginRefreshWindowFactor = Setting<Double>(
        "sasl.login.refresh.window.factor", default: "0.8", mode: .perBroker, support: .ignored,
        summary: "The fraction of a token's lifetime after which it is refreshed.")
    static let saslLoginRefreshWindowJitter = Setting<Double>(
        "sasl.login.refresh.window.jitter", default: "0.05", mode: .perBroker, support: .ignored,
        summary: "The random jitter added to the token refresh time.")
    static let saslLoginRefreshMinPeriodSeconds = Setting<Int>(
        "sasl.login.refresh.min.period.seconds", default: "60", mode: .perBroker, support: .ignored,
        summary: "The minimum time before a token is refreshed.")
    static let saslLoginRefreshBufferSeconds = Setting<Int>(
        "sasl.login.refresh.buffer.seconds", default: "300", mode: .perBroker, support: .ignored,
        summary: "The minimum lifetime that a token must have left when it is refreshed.")
    package static let saslLoginConnectTimeoutMs = Setting<Int?>(
        "sasl.login.connect.timeout.ms",
        summary: "The connection timeout for the OAuth provider. Defaults to 10 seconds.")
    package static let saslLoginReadTimeoutMs = Setting<Int?>(
        "sasl.login.read.timeout.ms",
        summary: "The read timeout for the OAuth provider. Defaults to 10 seconds.")
    static let saslLoginRetryBackoffMs = Setting<Int>(
        "sasl.login.retry.backoff.ms", kind: .long, default: "100", support: .ignored,
        summary: "The initial backoff before retrying a failed token request.")
    static let saslLoginRetryBackoffMaxMs = Setting<Int>(
        "sasl.login.retry.backoff.max.ms", kind: .long, default: "10000", support: .ignored,
        summary: "The maximum backoff before retrying a failed token request.")
    package static let saslOauthbearerJwksEndpointRefreshMs = Setting<Int>(
        "sasl.oauthbearer.jwks.endpoint.refresh.ms", kind: .long, default: "3600000",
        summary: "How often the OAuth provider's signing keys (JWKS) are refreshed.")
    package static let saslOauthbearerJwksEndpointRetryBackoffMs = Setting<Int>(
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", kind: .long, default: "100",
        summary: "The initial backoff before retrying a failed JWKS request.")
    package static let saslOauthbearerJwksEndpointRetryBackoffMaxMs = Setting<Int>(
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", kind: .long, default: "10000",
        summary: "The maximum backoff before retrying a failed JWKS request.")
    package static let saslOauthbearerClockSkewSeconds = Setting<Int>(
        "sasl.oauthbearer.clock.skew.seconds", default: "30",
        summary: "The allowed clock skew between the OAuth provider and this node.")
    package static let saslOauthbearerScopeClaimName = Setting<String>(
        "sasl.oauthbearer.scope.claim.name", default: "scope",
        summary: "The token claim that contains the scope.")
    package static let saslOauthbearerSubClaimName = Setting<String>(
        "sasl.oauthbearer.sub.claim.name", default: "sub",
        summary: "The token claim that contains the user name.")
    package static let saslOauthbearerScope = Setting<String?>(
        "sasl.oauthbearer.scope",
        summary: "The OAuth scope used in token requests.")
    package static let saslOauthbearerClientCredentialsClientId = Setting<String?>(
        "sasl.oauthbearer.client.credentials.client.id",
        summary: "The OAuth client ID used in token requests.")
    package static let saslOauthbearerClientCredentialsClientSecret = Setting<String?>(
        "sasl.oauthbearer.client.credentials.client.secret", kind: .password,
        summary: "The OAuth client secret used in token requests.")
    package static let saslOauthbearerHeaderUrlencode = Setting<Bool>(
        "sasl.oauthbearer.header.urlencode", default: "false",
        summary: "Whether the client ID and secret are URL-encoded in the Authorization header of token requests.")
    package static let saslOauthbearerJwtRetrieverClass = Setting<String>(
        "sasl.oauthbearer.jwt.retriever.class",
        default: "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever",
        range: .oneOf([
            "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever",
            "org.apache.kafka.common.security.oauthbearer.ClientCredentialsJwtRetriever",
            "org.apache.kafka.common.security.oauthbearer.FileJwtRetriever",
        ]),
        summary: """
            The class that retrieves OAuth tokens. Kafka's class names are accepted; Martlet has token retrieval \
            built in.
            """)
    package static let saslOauthbearerJwtValidatorClass = Setting<String>(
        "sasl.oauthbearer.jwt.validator.class",
        default: "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator",
        range: .oneOf([
            "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator",
            "org.apache.kafka.common.security.oauthbearer.BrokerJwtValidator",
        ]),
        summary: """
            The class that validates OAuth tokens. Kafka's class names are accepted; Martlet has the same checks \
            built in.
            """)
    package static let saslOauthbearerAllowUnverifiedAudience = Setting<Bool>(
        "sasl.oauthbearer.allow.unverified.audience", default: "false",
        summary: "Whether tokens for any audience are accepted when sasl.oauthbearer.expected.audience is not set.")
    package static let saslOauthbearerAllowUnverifiedIssuer = Setting<Bool>(
        "sasl.oauthbearer.allow.unverified.issuer", default: "false",
        summary: "Whether tokens with any issuer are accepted when sasl.oauthbearer.expected.issuer is not set.")
    static let saslOauthbearerAssertionAlgorithm = Setting<String>(
        "sasl.oauthbearer.assertion.algorithm", default: "RS256", support: .refused,
        summary: "The algorithm used to sign assertions: ES256 or RS256.")
    static let saslOauthbearerAssertionClaimAud = Setting<String?>(
        "sasl.oauthbearer.assertion.claim.aud", support: .refused,
        summary: "The audience (aud) claim of assertions.")
    static let saslOauthbearerAssertionClaimExpSeconds = Setting<Int>(
        "sasl.oauthbearer.assertion.claim.exp.seconds", default: "300", range: .between(0, 86400), support: .refused,
        summary: "The lifetime of an assertion.")
    static let saslOauthbearerAssertionClaimIss = Setting<String?>(
        "sasl.oauthbearer.assertion.claim.iss", support: .refused,
        summary: "The issuer (iss) claim of assertions.")
    static let saslOauthbearerAssertionClaimJtiInclude = Setting<Bool>(
        "sasl.oauthbearer.assertion.claim.jti.include", default: "false", support: .refused,
        summary: "Whether each assertion includes a unique ID (jti) claim.")
    static let saslOauthbearerAssertionClaimNbfSeconds = Setting<Int>(
        "sasl.oauthbearer.assertion.claim.nbf.seconds", default: "60", range: .between(0, 3600), support: .refused,
        summary: "How long before its creation time an assertion becomes valid (the nbf claim).")
    static let saslOauthbearerAssertionClaimSub = Setting<String?>(
        "sasl.oauthbearer.assertion.claim.sub", support: .refused,
        summary: "The subject (sub) claim of assertions.")
    static let saslOauthbearerAssertionFile = Setting<String?>(
        "sasl.oauthbearer.assertion.file", support: .refused,
        summary: "A file that contains a pregenerated assertion.")
    static let saslOauthbearerAssertionPrivateKeyFile = Setting<String?>(
        "sasl.oauthbearer.assertion.private.key.file", support: .refused,
        summary: "The private key file used to sign assertions.")
    static let saslOauthbearerAssertionPrivateKeyPassphrase = Setting<String?>(
        "sasl.oauthbearer.assertion.private.key.passphrase", kind: .password, support: .refused,
        summary: "The passphrase of the private key used to sign assertions.")
    static let saslOauthbearerAssertionTemplateFile = Setting<String?>(
        "sasl.oauthbearer.assertion.template.file", support: .refused,
        summary: "A template file with additional claims for assertions.")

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
