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

    private static let javaClass = "a class of Java cannot be loaded; remove the key"
    private static let module = "modules of OpenSSL are chosen in its own configuration, openssl.cnf; remove the key"

    private static let assertion =
        "tokens are asked for by a client id and a secret, and not by an assertion; remove the key, or give a token in"
        + " sasl.oauthbearer.token"

    /// Unsupported settings, each with the error message to report.
    package static let refused: [String: String] = [
        "sasl.client.callback.handler.class": javaClass, "sasl.login.callback.handler.class": javaClass,
        "sasl.login.class": javaClass,
        "sasl.oauthbearer.assertion.algorithm": assertion, "sasl.oauthbearer.assertion.claim.aud": assertion,
        "sasl.oauthbearer.assertion.claim.exp.seconds": assertion, "sasl.oauthbearer.assertion.claim.iss": assertion,
        "sasl.oauthbearer.assertion.claim.jti.include": assertion,
        "sasl.oauthbearer.assertion.claim.nbf.seconds": assertion,
        "sasl.oauthbearer.assertion.claim.sub": assertion, "sasl.oauthbearer.assertion.file": assertion,
        "sasl.oauthbearer.assertion.private.key.file": assertion,
        "sasl.oauthbearer.assertion.private.key.passphrase": assertion,
        "sasl.oauthbearer.assertion.template.file": assertion,
        "security.providers": javaClass, "ssl.engine.factory.class": javaClass, "ssl.engine.id": module,
        "ssl.engine.location": module, "ssl.providers": module,
    ]
}
