// Broker settings for TLS, SASL and authorization. `ListenerKey` describes their per-listener form.

extension BrokerKeys {
    package static let sslClientAuth = Setting<String>(
        "ssl.client.auth", default: "none", range: .oneOf(["required", "requested", "none"]), mode: .perBroker,
        summary: "Whether clients must present a certificate (mutual TLS).")
    package static let sslKeystoreLocation = Setting<String?>(
        "ssl.keystore.location", mode: .perBroker,
        summary: "The keystore file, which contains this node's certificate and private key.")
    package static let sslKeystorePassword = Setting<String?>(
        "ssl.keystore.password", kind: .password, mode: .perBroker,
        summary: "The keystore password.")
    static let sslKeystoreType = Setting<String>(
        "ssl.keystore.type", default: "JKS", mode: .perBroker, support: .notApplicable,
        summary: "The keystore file format. Martlet detects it automatically.")
    package static let sslKeystoreKey = Setting<String?>(
        "ssl.keystore.key", kind: .password, mode: .perBroker,
        summary: "The private key in PEM format, as an alternative to a keystore file.")
    package static let sslKeystoreCertificateChain = Setting<String?>(
        "ssl.keystore.certificate.chain", kind: .password, mode: .perBroker,
        summary: "The certificate chain in PEM format, as an alternative to a keystore file.")
    package static let sslKeyPassword = Setting<String?>(
        "ssl.key.password", kind: .password, mode: .perBroker,
        summary: "The password of the private key.")
    package static let sslTruststoreLocation = Setting<String?>(
        "ssl.truststore.location", mode: .perBroker,
        summary: "The truststore file, which contains the trusted certificates.")
    package static let sslTruststorePassword = Setting<String?>(
        "ssl.truststore.password", kind: .password, mode: .perBroker,
        summary: "The truststore password.")
    static let sslTruststoreType = Setting<String>(
        "ssl.truststore.type", default: "JKS", mode: .perBroker, support: .notApplicable,
        summary: "The truststore file format. Martlet detects it automatically.")
    package static let sslTruststoreCertificates = Setting<String?>(
        "ssl.truststore.certificates", kind: .password, mode: .perBroker,
        summary: "The trusted certificates in PEM format, as an alternative to a truststore file.")
    static let sslProtocol = Setting<String>(
        "ssl.protocol", default: "TLSv1.3", mode: .perBroker, support: .notApplicable,
        summary: "The TLS protocol version.")
    package static let sslEnabledProtocols = Setting<[String]>(
        "ssl.enabled.protocols", default: "TLSv1.2,TLSv1.3", mode: .perBroker,
        summary: "The enabled TLS versions.")
    package static let sslCipherSuites = Setting<[String]>(
        "ssl.cipher.suites", default: "", mode: .perBroker,
        summary: "The enabled TLS cipher suites.")
    package static let sslEndpointIdentificationAlgorithm = Setting<String>(
        "ssl.endpoint.identification.algorithm", default: "https", mode: .perBroker,
        summary: "The algorithm used to verify a server's host name against its certificate.")
    static let sslProvider = Setting<String?>(
        "ssl.provider", mode: .perBroker, support: .notApplicable,
        summary: "The Java security provider for TLS.")
    static let sslSecureRandomImplementation = Setting<String?>(
        "ssl.secure.random.implementation", mode: .perBroker, support: .notApplicable,
        summary: "The Java SecureRandom implementation for TLS.")
    static let sslKeymanagerAlgorithm = Setting<String>(
        "ssl.keymanager.algorithm", default: "SunX509", mode: .perBroker, support: .notApplicable,
        summary: "The Java key manager algorithm for TLS.")
    static let sslTrustmanagerAlgorithm = Setting<String>(
        "ssl.trustmanager.algorithm", default: "PKIX", mode: .perBroker, support: .notApplicable,
        summary: "The Java trust manager algorithm for TLS.")
    package static let sslPrincipalMappingRules = Setting<String>(
        "ssl.principal.mapping.rules", default: "DEFAULT",
        summary: "Rules that map a client certificate's distinguished name to a user name.")
    package static let sslAllowDnChanges = Setting<Bool>(
        "ssl.allow.dn.changes", default: "false",
        summary: "Whether a replacement certificate can have a different distinguished name.")
    package static let sslAllowSanChanges = Setting<Bool>(
        "ssl.allow.san.changes", default: "false",
        summary: "Whether a replacement certificate can have different subject alternative names.")
    package static let saslEnabledMechanisms = Setting<[String]>(
        "sasl.enabled.mechanisms", default: "GSSAPI", mode: .perBroker,
        summary: "The enabled SASL mechanisms.")
    package static let saslMechanismInterBrokerProtocol = Setting<String>(
        "sasl.mechanism.inter.broker.protocol", default: "GSSAPI", mode: .perBroker,
        summary: "The SASL mechanism used between brokers.")
    package static let saslMechanismControllerProtocol = Setting<String>(
        "sasl.mechanism.controller.protocol", default: "GSSAPI",
        summary: "The SASL mechanism used to connect to controllers.")
    package static let saslJaasConfig = Setting<String?>(
        "sasl.jaas.config", kind: .password, mode: .perBroker,
        summary: """
            The JAAS entry that defines PLAIN users and this node's credentials for other nodes. Requires the \
            prefix listener.name.<name>.<mechanism>.
            """)
    package static let jaasFile = Setting<String?>(
        "martlet.jaas.file",
        summary: """
            The path of a JAAS configuration file. It can also be set with java.security.auth.login.config in \
            KAFKA_OPTS.
            """)
    package static let saslServerMaxReceiveSize = Setting<Int>(
        "sasl.server.max.receive.size", default: "524288",
        summary: "The maximum size of a SASL message.")
    package static let saslServerCallbackHandlerClass = Setting<String?>(
        "sasl.server.callback.handler.class",
        range: .oneOf([
            "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
            "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
        ]),
        summary: """
            The class that validates OAuth tokens. Kafka's class names are accepted; Martlet has the same checks \
            built in.
            """)
    package static let saslLoginCallbackHandlerClass = Setting<String?>(
        "sasl.login.callback.handler.class",
        range: .oneOf([
            "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler",
            "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerLoginCallbackHandler",
        ]),
        summary: """
            The class that retrieves OAuth tokens. Kafka's class names are accepted; Martlet has token retrieval \
            built in.
            """)
    package static let saslOauthbearerJwksEndpointUrl = Setting<String?>(
        "sasl.oauthbearer.jwks.endpoint.url",
        summary: "The HTTP or HTTPS URL of the OAuth provider's signing keys (JWKS).")
    package static let saslOauthbearerTokenEndpointUrl = Setting<String?>(
        "sasl.oauthbearer.token.endpoint.url",
        summary: "The HTTP, HTTPS or file URL from which this node gets tokens to authenticate to other nodes.")
    package static let saslOauthbearerExpectedAudience = Setting<[String]?>(
        "sasl.oauthbearer.expected.audience",
        summary: "The accepted audiences. A token's aud claim must match at least one.")
    package static let saslOauthbearerExpectedIssuer = Setting<String?>(
        "sasl.oauthbearer.expected.issuer",
        summary: "The issuer that a token's iss claim must match.")
    package static let delegationTokenSecretKey = Setting<String?>(
        "delegation.token.secret.key", kind: .password,
        summary: """
            The secret used to sign delegation tokens, which must be the same on all nodes. If not set, \
            delegation tokens are disabled.
            """)
    package static let delegationTokenMaxLifetimeMs = Setting<Int>(
        "delegation.token.max.lifetime.ms", kind: .long, default: "604800000", range: .atLeast(1),
        summary: "The maximum lifetime of a delegation token.")
    package static let delegationTokenExpiryTimeMs = Setting<Int>(
        "delegation.token.expiry.time.ms", kind: .long, default: "86400000", range: .atLeast(1),
        summary: "How long a delegation token is valid before it must be renewed.")
    package static let delegationTokenExpiryCheckIntervalMs = Setting<Int>(
        "delegation.token.expiry.check.interval.ms", kind: .long, default: "3600000", range: .atLeast(1),
        summary: "How often expired delegation tokens are removed.")
    package static let authorizerClassName = Setting<String>(
        "authorizer.class.name", default: "",
        summary: "The authorizer that enforces ACLs. If not set, all operations are allowed.")
    package static let superUsers = Setting<String>(
        "super.users", default: "",
        summary: "A semicolon-separated list of principals that have all permissions.")
    package static let allowEveryoneIfNoAclFound = Setting<Bool>(
        "allow.everyone.if.no.acl.found", default: "false",
        summary: "Whether resources without an ACL are open to every user.")
    static let principalBuilderClass = Setting<String>(
        "principal.builder.class",
        default: "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder", mode: .perBroker,
        support: .refused, summary: "The class that builds principals.")
    static let saslLoginClass = Setting<String?>(
        "sasl.login.class", support: .refused,
        summary: "A class that implements SASL login.")
    static let saslClientCallbackHandlerClass = Setting<String?>(
        "sasl.client.callback.handler.class", support: .refused,
        summary: "A class that supplies credentials.")
    static let saslKerberosServiceName = Setting<String?>(
        "sasl.kerberos.service.name", mode: .perBroker, support: .refused,
        summary: "The Kerberos service name.")
    static let saslKerberosPrincipalToLocalRules = Setting<[String]>(
        "sasl.kerberos.principal.to.local.rules", default: "DEFAULT", mode: .perBroker, support: .refused,
        summary: "Rules that map Kerberos principals to user names.")
    static let sslEngineFactoryClass = Setting<String?>(
        "ssl.engine.factory.class", mode: .perBroker, support: .refused,
        summary: "A class that creates TLS engines.")
    static let securityProviders = Setting<String?>(
        "security.providers", support: .refused,
        summary: "Java security provider classes.")

    static let securitySection: [ConfigurationKey] = [
        sslClientAuth.key, sslKeystoreLocation.key, sslKeystorePassword.key, sslKeystoreType.key, sslKeystoreKey.key,
        sslKeystoreCertificateChain.key, sslKeyPassword.key, sslTruststoreLocation.key, sslTruststorePassword.key,
        sslTruststoreType.key, sslTruststoreCertificates.key, sslProtocol.key, sslEnabledProtocols.key,
        sslCipherSuites.key, sslEndpointIdentificationAlgorithm.key, sslProvider.key, sslSecureRandomImplementation.key,
        sslKeymanagerAlgorithm.key, sslTrustmanagerAlgorithm.key, sslPrincipalMappingRules.key, sslAllowDnChanges.key,
        sslAllowSanChanges.key, saslEnabledMechanisms.key, saslMechanismInterBrokerProtocol.key,
        saslMechanismControllerProtocol.key, saslJaasConfig.key, jaasFile.key, saslServerMaxReceiveSize.key,
        saslServerCallbackHandlerClass.key, saslLoginCallbackHandlerClass.key, saslOauthbearerJwksEndpointUrl.key,
        saslOauthbearerTokenEndpointUrl.key, saslOauthbearerExpectedAudience.key, saslOauthbearerExpectedIssuer.key,
        delegationTokenSecretKey.key, delegationTokenMaxLifetimeMs.key, delegationTokenExpiryTimeMs.key,
        delegationTokenExpiryCheckIntervalMs.key, authorizerClassName.key, superUsers.key,
        allowEveryoneIfNoAclFound.key, principalBuilderClass.key, saslLoginClass.key,
        saslClientCallbackHandlerClass.key, saslKerberosServiceName.key, saslKerberosPrincipalToLocalRules.key,
        sslEngineFactoryClass.key, securityProviders.key,
    ]
}
