// Broker settings for TLS, SASL and authorization. `ListenerKey` describes their per-listener form.

extension BrokerKeys {
    package static let sslClientAuth = Setting<String>(
        "ssl.client.auth", default: "none", range: .oneOf(["required", "requested", "none"]), mode: .perBroker,
        summary: "Whether clients must show a certificate.")
    package static let sslKeystoreLocation = Setting<String?>(
        "ssl.keystore.location", mode: .perBroker,
        summary: "The file with the own certificate and key.")
    package static let sslKeystorePassword = Setting<String?>(
        "ssl.keystore.password", kind: .password, mode: .perBroker,
        summary: "The password of that file.")
    static let sslKeystoreType = Setting<String>(
        "ssl.keystore.type", default: "JKS", mode: .perBroker, support: .notApplicable,
        summary: "The form of that file; it is found by its content.")
    package static let sslKeystoreKey = Setting<String?>(
        "ssl.keystore.key", kind: .password, mode: .perBroker,
        summary: "The private key itself.")
    package static let sslKeystoreCertificateChain = Setting<String?>(
        "ssl.keystore.certificate.chain", kind: .password, mode: .perBroker,
        summary: "The certificates themselves.")
    package static let sslKeyPassword = Setting<String?>(
        "ssl.key.password", kind: .password, mode: .perBroker,
        summary: "The password of the private key.")
    package static let sslTruststoreLocation = Setting<String?>(
        "ssl.truststore.location", mode: .perBroker,
        summary: "The file with the trusted certificates.")
    package static let sslTruststorePassword = Setting<String?>(
        "ssl.truststore.password", kind: .password, mode: .perBroker,
        summary: "The password of that file.")
    static let sslTruststoreType = Setting<String>(
        "ssl.truststore.type", default: "JKS", mode: .perBroker, support: .notApplicable,
        summary: "The form of that file; it is found by its content.")
    package static let sslTruststoreCertificates = Setting<String?>(
        "ssl.truststore.certificates", kind: .password, mode: .perBroker,
        summary: "The trusted certificates themselves.")
    static let sslProtocol = Setting<String>(
        "ssl.protocol", default: "TLSv1.3", mode: .perBroker, support: .notApplicable,
        summary: "The version of TLS.")
    package static let sslEnabledProtocols = Setting<[String]>(
        "ssl.enabled.protocols", default: "TLSv1.2,TLSv1.3", mode: .perBroker,
        summary: "The versions of TLS that are offered.")
    package static let sslCipherSuites = Setting<[String]>(
        "ssl.cipher.suites", default: "", mode: .perBroker,
        summary: "The ciphers that are offered.")
    package static let sslEndpointIdentificationAlgorithm = Setting<String>(
        "ssl.endpoint.identification.algorithm", default: "https", mode: .perBroker,
        summary: "How host names are checked.")
    static let sslProvider = Setting<String?>(
        "ssl.provider", mode: .perBroker, support: .notApplicable,
        summary: "The provider of TLS.")
    static let sslSecureRandomImplementation = Setting<String?>(
        "ssl.secure.random.implementation", mode: .perBroker, support: .notApplicable,
        summary: "The random source of TLS.")
    static let sslKeymanagerAlgorithm = Setting<String>(
        "ssl.keymanager.algorithm", default: "SunX509", mode: .perBroker, support: .notApplicable,
        summary: "How keys are managed.")
    static let sslTrustmanagerAlgorithm = Setting<String>(
        "ssl.trustmanager.algorithm", default: "PKIX", mode: .perBroker, support: .notApplicable,
        summary: "How trust is managed.")
    package static let sslPrincipalMappingRules = Setting<String>(
        "ssl.principal.mapping.rules", default: "DEFAULT",
        summary: "How certificate names become user names.")
    package static let sslAllowDnChanges = Setting<Bool>(
        "ssl.allow.dn.changes", default: "false",
        summary: "Whether a new certificate may have another name.")
    package static let sslAllowSanChanges = Setting<Bool>(
        "ssl.allow.san.changes", default: "false",
        summary: "Whether a new certificate may have other host names.")
    package static let saslEnabledMechanisms = Setting<[String]>(
        "sasl.enabled.mechanisms", default: "GSSAPI", mode: .perBroker,
        summary: "The SASL mechanisms that are offered.")
    package static let saslMechanismInterBrokerProtocol = Setting<String>(
        "sasl.mechanism.inter.broker.protocol", default: "GSSAPI", mode: .perBroker,
        summary: "The SASL mechanism among brokers.")
    package static let saslMechanismControllerProtocol = Setting<String>(
        "sasl.mechanism.controller.protocol", default: "GSSAPI",
        summary: "The SASL mechanism to the controllers.")
    package static let saslJaasConfig = Setting<String?>(
        "sasl.jaas.config", kind: .password, mode: .perBroker,
        summary: """
            The users of PLAIN, and the own login at other nodes; only with the prefix \
            listener.name.<name>.<mechanism>.
            """)
    package static let jaasFile = Setting<String?>(
        "martlet.jaas.file",
        summary: """
            A file with logins in the form of Java (JAAS), which java.security.auth.login.config in KAFKA_OPTS names, \
            too.
            """)
    package static let saslServerMaxReceiveSize = Setting<Int>(
        "sasl.server.max.receive.size", default: "524288",
        summary: "The largest SASL message.")
    package static let saslServerCallbackHandlerClass = Setting<String?>(
        "sasl.server.callback.handler.class",
        range: .oneOf([
            "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
            "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
        ]),
        summary: "The class that checks tokens. Its name is accepted, since Martlet has the same checks built in.")
    package static let saslLoginCallbackHandlerClass = Setting<String?>(
        "sasl.login.callback.handler.class",
        range: .oneOf([
            "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler",
            "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerLoginCallbackHandler",
        ]),
        summary: "The class that asks for tokens. Its name is accepted, since Martlet asks for them itself.")
    package static let saslOauthbearerJwksEndpointUrl = Setting<String?>(
        "sasl.oauthbearer.jwks.endpoint.url",
        summary: "Where the issuer of tokens has its keys: an address with http or https.")
    package static let saslOauthbearerTokenEndpointUrl = Setting<String?>(
        "sasl.oauthbearer.token.endpoint.url",
        summary: "Where the tokens come from by which this node logs in at others: http, https, or a file.")
    package static let saslOauthbearerExpectedAudience = Setting<[String]?>(
        "sasl.oauthbearer.expected.audience",
        summary: "The audiences of which a token must name one.")
    package static let saslOauthbearerExpectedIssuer = Setting<String?>(
        "sasl.oauthbearer.expected.issuer",
        summary: "The issuer that tokens must name.")
    package static let delegationTokenSecretKey = Setting<String?>(
        "delegation.token.secret.key", kind: .password,
        summary: "The secret that delegation tokens are signed with; the same on all nodes. Without it there are none.")
    package static let delegationTokenMaxLifetimeMs = Setting<Int>(
        "delegation.token.max.lifetime.ms", kind: .long, default: "604800000", range: .atLeast(1),
        summary: "The longest life of a delegation token.")
    package static let delegationTokenExpiryTimeMs = Setting<Int>(
        "delegation.token.expiry.time.ms", kind: .long, default: "86400000", range: .atLeast(1),
        summary: "The life of a delegation token that is not renewed.")
    package static let delegationTokenExpiryCheckIntervalMs = Setting<Int>(
        "delegation.token.expiry.check.interval.ms", kind: .long, default: "3600000", range: .atLeast(1),
        summary: "The interval of the search for expired delegation tokens.")
    package static let authorizerClassName = Setting<String>(
        "authorizer.class.name", default: "",
        summary: "The authorizer; without it everybody may do everything.")
    package static let superUsers = Setting<String>(
        "super.users", default: "",
        summary: "Who may do everything, with semicolons between the names.")
    package static let allowEveryoneIfNoAclFound = Setting<Bool>(
        "allow.everyone.if.no.acl.found", default: "false",
        summary: "Whether everybody may do everything to a resource that no access rule is about.")
    static let principalBuilderClass = Setting<String>(
        "principal.builder.class",
        default: "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder", mode: .perBroker,
        support: .refused, summary: "The class that makes principals.")
    static let saslLoginClass = Setting<String?>(
        "sasl.login.class", support: .refused,
        summary: "A class that logs in.")
    static let saslClientCallbackHandlerClass = Setting<String?>(
        "sasl.client.callback.handler.class", support: .refused,
        summary: "A class that supplies credentials.")
    static let saslKerberosServiceName = Setting<String?>(
        "sasl.kerberos.service.name", mode: .perBroker, support: .refused,
        summary: "The Kerberos name of the service.")
    static let saslKerberosPrincipalToLocalRules = Setting<[String]>(
        "sasl.kerberos.principal.to.local.rules", default: "DEFAULT", mode: .perBroker, support: .refused,
        summary: "How Kerberos names become user names.")
    static let sslEngineFactoryClass = Setting<String?>(
        "ssl.engine.factory.class", mode: .perBroker, support: .refused,
        summary: "A class that makes TLS engines.")
    static let securityProviders = Setting<String?>(
        "security.providers", support: .refused,
        summary: "Classes of security providers.")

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
