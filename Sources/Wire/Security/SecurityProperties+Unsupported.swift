// Java client and librdkafka security settings that Martlet does not implement. Harmless ones are ignored; those that
// would change behavior are rejected.

extension SecurityProperties {
    /// Settings specific to Java, Windows, Kerberos or broker-side token validation.
    package static let ignored: Set<String> = [
        "sasl.kerberos.keytab", "sasl.kerberos.kinit.cmd", "sasl.kerberos.min.time.before.relogin",
        "sasl.kerberos.principal",
        "sasl.kerberos.service.name", "sasl.kerberos.ticket.renew.jitter", "sasl.kerberos.ticket.renew.window.factor",
        "sasl.login.refresh.buffer.seconds", "sasl.login.refresh.min.period.seconds",
        "sasl.login.refresh.window.factor",
        "sasl.login.refresh.window.jitter", "sasl.login.retry.backoff.max.ms", "sasl.login.retry.backoff.ms",
        "sasl.oauthbearer.allow.unverified.audience", "sasl.oauthbearer.allow.unverified.issuer",
        "sasl.oauthbearer.clock.skew.seconds", "sasl.oauthbearer.expected.audience", "sasl.oauthbearer.expected.issuer",
        "sasl.oauthbearer.jwks.endpoint.refresh.ms", "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms",
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", "sasl.oauthbearer.jwks.endpoint.url",
        "sasl.oauthbearer.jwt.retriever.class", "sasl.oauthbearer.jwt.validator.class",
        "sasl.oauthbearer.scope.claim.name",
        "sasl.oauthbearer.sub.claim.name", "ssl.ca.certificate.stores", "ssl.keymanager.algorithm", "ssl.provider",
        "ssl.secure.random.implementation", "ssl.trustmanager.algorithm",
    ]

    private static let javaClassError = "Java classes cannot be loaded; remove this setting"
    private static let openSslModuleError =
        "OpenSSL engines and providers are configured in openssl.cnf; remove this setting"

    private static let assertionError =
        """
        OAuth assertions are unsupported; remove this setting, and use a client ID and secret or set \
        sasl.oauthbearer.token
        """

    /// Unsupported settings, each with the error message to report.
    package static let unsupported: [String: String] = [
        "sasl.client.callback.handler.class": javaClassError, "sasl.login.callback.handler.class": javaClassError,
        "sasl.login.class": javaClassError,
        "sasl.oauthbearer.assertion.algorithm": assertionError, "sasl.oauthbearer.assertion.claim.aud": assertionError,
        "sasl.oauthbearer.assertion.claim.exp.seconds": assertionError,
        "sasl.oauthbearer.assertion.claim.iss": assertionError,
        "sasl.oauthbearer.assertion.claim.jti.include": assertionError,
        "sasl.oauthbearer.assertion.claim.nbf.seconds": assertionError,
        "sasl.oauthbearer.assertion.claim.sub": assertionError, "sasl.oauthbearer.assertion.file": assertionError,
        "sasl.oauthbearer.assertion.private.key.file": assertionError,
        "sasl.oauthbearer.assertion.private.key.passphrase": assertionError,
        "sasl.oauthbearer.assertion.template.file": assertionError,
        "security.providers": javaClassError, "ssl.engine.factory.class": javaClassError,
        "ssl.engine.id": openSslModuleError,
        "ssl.engine.location": openSslModuleError, "ssl.providers": openSslModuleError,
    ]
}
