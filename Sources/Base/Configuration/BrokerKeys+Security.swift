// Broker settings for security and quotas. See `KeyTable` for the column format.

let securityKeys = """
    # TLS: each key may have the prefix listener.name.<name in lower case>. for one listener
    ssl.client.auth | string | none | required,requested,none | b | works | Whether clients must show a certificate.
    ssl.keystore.location | ~string | | | b | works | The file with the own certificate and key.
    ssl.keystore.password | ~password | | | b | works | The password of that file.
    ssl.keystore.type | string | JKS | | b | pointless | The form of that file; it is found by its content.
    ssl.keystore.key | ~password | | | b | works | The private key itself.
    ssl.keystore.certificate.chain | ~password | | | b | works | The certificates themselves.
    ssl.key.password | ~password | | | b | works | The password of the private key.
    ssl.truststore.location | ~string | | | b | works | The file with the trusted certificates.
    ssl.truststore.password | ~password | | | b | works | The password of that file.
    ssl.truststore.type | string | JKS | | b | pointless | The form of that file; it is found by its content.
    ssl.truststore.certificates | ~password | | | b | works | The trusted certificates themselves.
    ssl.protocol | string | TLSv1.3 | | b | pointless | The version of TLS.
    ssl.enabled.protocols | list | TLSv1.2,TLSv1.3 | | b | works | The versions of TLS that are offered.
    ssl.cipher.suites | list | "" | | b | works | The ciphers that are offered.
    ssl.endpoint.identification.algorithm | string | https | | b | works | How host names are checked.
    ssl.provider | ~string | | | b | pointless | The provider of TLS.
    ssl.secure.random.implementation | ~string | | | b | pointless | The random source of TLS.
    ssl.keymanager.algorithm | string | SunX509 | | b | pointless | How keys are managed.
    ssl.trustmanager.algorithm | string | PKIX | | b | pointless | How trust is managed.
    ssl.principal.mapping.rules | string | DEFAULT | | r | works | How certificate names become user names.
    ssl.allow.dn.changes | bool | false | | r | works | Whether a new certificate may have another name.
    ssl.allow.san.changes | bool | false | | r | works | Whether a new certificate may have other host names.
    sasl.enabled.mechanisms | list | GSSAPI | | b | works | The SASL mechanisms that are offered.
    sasl.mechanism.inter.broker.protocol | string | GSSAPI | | b | works | The SASL mechanism among brokers.
    sasl.mechanism.controller.protocol | string | GSSAPI | | r | works | The SASL mechanism to the controllers.
    sasl.jaas.config | ~password | | | b | works | The users of PLAIN, and the own login at other nodes; only with the prefix listener.name.<name>.<mechanism>.
    martlet.jaas.file | ~string | | | r | works | A file with logins in the form of Java (JAAS), which java.security.auth.login.config in KAFKA_OPTS names, too.
    sasl.server.max.receive.size | int | 524288 | | r | works | The largest SASL message.
    sasl.server.callback.handler.class | ~string | | org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler,org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerValidatorCallbackHandler | r | works | The class that checks tokens. Its name is accepted, since Martlet has the same checks built in.
    sasl.login.callback.handler.class | ~string | | org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler,org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerLoginCallbackHandler | r | works | The class that asks for tokens. Its name is accepted, since Martlet asks for them itself.
    sasl.oauthbearer.jwks.endpoint.url | ~string | | | r | works | Where the issuer of tokens has its keys: an address with http or https.
    sasl.oauthbearer.token.endpoint.url | ~string | | | r | works | Where the tokens come from by which this node logs in at others: http, https, or a file.
    sasl.oauthbearer.expected.audience | ~list | | | r | works | The audiences of which a token must name one.
    sasl.oauthbearer.expected.issuer | ~string | | | r | works | The issuer that tokens must name.
    delegation.token.secret.key | ~password | | | r | works | The secret that delegation tokens are signed with; the same on all nodes. Without it there are none.
    delegation.token.max.lifetime.ms | long | 604800000 | 1.. | r | works | The longest life of a delegation token.
    delegation.token.expiry.time.ms | long | 86400000 | 1.. | r | works | The life of a delegation token that is not renewed.
    delegation.token.expiry.check.interval.ms | long | 3600000 | 1.. | r | works | The interval of the search for expired delegation tokens.
    # Access rules and quotas, and what a node refuses, since ignoring it would weaken security
    authorizer.class.name | string | "" | | r | works | The authorizer; without it everybody may do everything.
    super.users | string | "" | | r | works | Who may do everything, with semicolons between the names.
    allow.everyone.if.no.acl.found | bool | false | | r | works | Whether everybody may do everything to a resource that no access rule is about.
    principal.builder.class | string | org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder | | b | refused | The class that makes principals.
    sasl.login.class | ~string | | | r | refused | A class that logs in.
    sasl.client.callback.handler.class | ~string | | | r | refused | A class that supplies credentials.
    sasl.kerberos.service.name | ~string | | | b | refused | The Kerberos name of the service.
    sasl.kerberos.principal.to.local.rules | list | DEFAULT | | b | refused | How Kerberos names become user names.
    ssl.engine.factory.class | ~string | | | b | refused | A class that makes TLS engines.
    security.providers | ~string | | | r | refused | Classes of security providers.
    client.quota.callback.class | ~string | | | r | refused | A class that gives quotas.
    quota.window.num | int | 11 | 1.. | r | works | Samples of a quota.
    quota.window.size.seconds | int | 1 | 1.. | r | works | The length of a sample.
    controller.quota.window.num | int | 11 | 1.. | r | works | Samples of the quota of the controller.
    controller.quota.window.size.seconds | int | 1 | 1.. | r | works | The length of a sample of the quota for changes of the metadata.
    replication.quota.window.num | int | 11 | 1.. | r | works | Samples of the replication quota.
    replication.quota.window.size.seconds | int | 1 | 1.. | r | works | The length of a sample of the quota for replication.
    alter.log.dirs.replication.quota.window.num | int | 11 | 1.. | r | works | Samples of the quota for moves between log directories.
    alter.log.dirs.replication.quota.window.size.seconds | int | 1 | 1.. | r | works | The length of a sample of the quota for copies between log directories.
    leader.replication.throttled.rate | long | 9223372036854775807 | 0.. | c | works | Limit of bytes per second that leaders send to throttled replicas.
    follower.replication.throttled.rate | long | 9223372036854775807 | 0.. | c | works | Limit of bytes per second that throttled followers fetch.
    replica.alter.log.dirs.io.max.bytes.per.second | long | 9223372036854775807 | 0.. | c | works | Limit of bytes per second for moves between log directories.

    """
