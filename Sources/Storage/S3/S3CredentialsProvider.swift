// Resolves, caches and refreshes the S3 credentials. With `martlet.remote.credentials=auto`, the first available source
// is used:
//
//     rsm.config.storage.aws.access.key.id and .secret.access.key
//     AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_SESSION_TOKEN
//     AWS_WEB_IDENTITY_TOKEN_FILE with AWS_ROLE_ARN
//     the section AWS_PROFILE of AWS_SHARED_CREDENTIALS_FILE or ~/.aws/credentials
//
// Container and instance roles are queried only if the setting selects them explicitly, because silently falling back
// to them would hide configuration mistakes.
//
// `node[...]` reads a broker setting, and `settings[...]` an environment variable.

import Basics
import Bytes
import Configuration
import Environment
import HttpClientIO
import Reactor
import Synchronization

/// Thread-safe. Calls may block.
final class S3CredentialsProvider: Sendable {
    private struct ResolvedCredentials {
        var key: AccessKey
        var source: String
        /// How long the credentials are valid, or nil if the source gives no expiration.
        var lifetime: Duration?
    }

    private struct State {
        var result: Result<AccessKey, BucketError>?
        var source = ""
        var readAt = Instant(nanoseconds: .min)
        var renewAt = Instant(nanoseconds: .min)
        var expiresAt = Instant.distantFuture
    }

    /// Credentials without an expiration are reloaded at this interval, because their file may change.
    private static let rereadInterval = Duration.seconds(60)
    private static let retryInterval = Duration.seconds(2)

    private let node: NodeConfiguration
    private let settings: S3Settings
    private let clock: any Clock
    private let logger: Logger
    private let state = Mutex(State())
    /// Held while a thread queries the credential source, which can block until the request times out.
    private let renewalLock = Mutex(())

    init(_ node: NodeConfiguration, settings: S3Settings, clock: any Clock, logger: Logger) {
        self.node = node
        self.settings = settings
        self.clock = clock
        self.logger = logger
    }

    /// Returns the credentials, refreshing them if due. Only one thread refreshes; the others use the cached
    /// credentials while they are valid, and wait otherwise.
    func accessKey() throws(BucketError) -> AccessKey {
        let current = state.withLock { $0 }
        if let cached = current.result, clock.now < current.renewAt { return try cached.get() }
        if case .success(let accessKey) = current.result, clock.now < current.expiresAt {
            let renewed = renewalLock.withLockIfAvailable { _ in renewIfDue() }
            return try (renewed ?? .success(accessKey)).get()
        }
        return try renewalLock.withLock { _ in renewIfDue() }.get()
    }

    /// Schedules an early refresh after the object store has rejected the credentials.
    func invalidate() {
        state.withLock { $0.renewAt = min($0.renewAt, $0.readAt + S3CredentialsProvider.retryInterval) }
    }

    private func renewIfDue() -> Result<AccessKey, BucketError> {
        if let cached = state.withLock({ clock.now < $0.renewAt ? $0.result : nil }) { return cached }
        let resolved = Result { () throws(BucketError) in try resolve() }
        return state.withLock { record(resolved, in: &$0) }
    }

    /// Caches the result and schedules the next refresh: after three quarters of the credentials' lifetime, or after
    /// `retryInterval` on failure. A failed refresh keeps the previous credentials until they expire.
    private func record(_ resolved: Result<ResolvedCredentials, BucketError>, in state: inout State) -> Result<
        AccessKey, BucketError
    > {
        let now = clock.now
        state.readAt = now
        state.renewAt = now + S3CredentialsProvider.retryInterval
        if case .success(let resolved) = resolved {
            state.renewAt =
                now
                + max(
                    resolved.lifetime.map { $0 * 3 / 4 } ?? S3CredentialsProvider.rereadInterval,
                    S3CredentialsProvider.retryInterval)
            state.expiresAt = resolved.lifetime.map { now + $0 } ?? now + S3CredentialsProvider.rereadInterval
            if exchange(&state.source, with: resolved.source) != resolved.source {
                logger.info("bucket", message: "loaded S3 credentials", fields: [("source", resolved.source)])
            }
        } else if case .success(let previous) = state.result, now < state.expiresAt {
            return .success(previous)
        }
        state.result = resolved.map(\.key)
        return resolved.map(\.key)
    }

    private func resolve() throws(BucketError) -> ResolvedCredentials {
        switch node[BrokerKeys.remoteCredentials] {
        case "container": return try fromContainerRole()
        case "instance": return try fromInstanceRole()
        default: break
        }
        if let id = node[BrokerKeys.rsmConfigStorageAwsAccessKeyId], !id.isEmpty {
            return ResolvedCredentials(
                key: AccessKey(id: id, secret: node[BrokerKeys.rsmConfigStorageAwsSecretAccessKey] ?? ""),
                source: "the configuration")
        }
        if let id = settings["AWS_ACCESS_KEY_ID"] {
            guard let secret = settings["AWS_SECRET_ACCESS_KEY"] else {
                throw BucketError(.noCredentials, detail: "AWS_ACCESS_KEY_ID is set, but AWS_SECRET_ACCESS_KEY is not")
            }
            return ResolvedCredentials(
                key: AccessKey(id: id, secret: secret, token: settings["AWS_SESSION_TOKEN"]), source: "the environment")
        }
        if let path = settings["AWS_WEB_IDENTITY_TOKEN_FILE"] { return try fromWebIdentity(path) }
        let path = settings["AWS_SHARED_CREDENTIALS_FILE"] ?? (settings["HOME"] ?? "") + "/.aws/credentials"
        let profile = settings["AWS_PROFILE"] ?? "default"
        guard let key = AccessKey(profile: profile, in: try fileContents(of: path)) else {
            throw BucketError(
                .noCredentials,
                detail: "\(path) has no section [\(profile)] with aws_access_key_id and aws_secret_access_key")
        }
        return ResolvedCredentials(key: key, source: "profile [\(profile)] in \(path)")
    }

    private func fileContents(of path: String) throws(BucketError) -> String {
        do {
            guard let content = try InputFile.contents(of: path, limit: 1 << 20) else {
                throw BucketError(.noCredentials, detail: "the file is larger than 1 MiB")
            }
            return try decodeText(content.array)
        } catch {
            throw BucketError(
                .noCredentials,
                detail: error is FileError ? "\(error)" : "\(path): \((error as? BucketError)?.detail ?? "\(error)")")
        }
    }

    // MARK: Temporary credentials

    private func fromWebIdentity(_ path: String) throws(BucketError) -> ResolvedCredentials {
        let suffix = settings.region.hasPrefix("cn-") ? ".cn" : ""
        // The token is a secret, so don't guess the STS endpoint for a custom object store. Either that store or AWS
        // could be the wrong recipient.
        let amazon = settings.customEndpoint == nil ? "https://sts.\(settings.region).amazonaws.com\(suffix)" : nil
        guard let address = settings["AWS_ENDPOINT_URL_STS"] ?? settings["AWS_ENDPOINT_URL"] ?? amazon else {
            throw BucketError(
                .noCredentials,
                detail:
                    """
                    the object store has a custom endpoint; set AWS_ENDPOINT_URL_STS to the STS endpoint that \
                    should receive the web identity token
                    """
            )
        }
        let form = [
            ("Action", "AssumeRoleWithWebIdentity"), ("Version", "2011-06-15"), ("DurationSeconds", "3600"),
            ("RoleSessionName", settings["AWS_ROLE_SESSION_NAME"] ?? "martlet-\(node.nodeId)"),
            ("RoleArn", settings["AWS_ROLE_ARN"] ?? ""),
            ("WebIdentityToken", try fileContents(of: path).filter { !$0.isWhitespace }),
        ]
        var request = WebTransfer("POST", address: address)
        request.setBody(ByteSlice(Array(Signature.query(form.filter { !$0.1.isEmpty }).utf8)))
        request.headers = [("content-type", "application/x-www-form-urlencoded"), ("expect", "")]
        request.caFile = settings.caFile
        let response = try fetch(request, address: address)
        let fields = XmlText(response.body[...])
        return try parseTemporaryCredentials(
            response, source: "the web identity token in \(path)", tokenField: "SessionToken"
        ) { fields[$0] }
    }

    private func fromContainerRole() throws(BucketError) -> ResolvedCredentials {
        let relative = settings["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"].map { "http://169.254.170.2" + $0 }
        guard let address = settings["AWS_CONTAINER_CREDENTIALS_FULL_URI"] ?? relative else {
            throw BucketError(
                .noCredentials,
                detail: "neither AWS_CONTAINER_CREDENTIALS_FULL_URI nor AWS_CONTAINER_CREDENTIALS_RELATIVE_URI is set")
        }
        var request = WebTransfer("GET", address: address)
        var token = settings["AWS_CONTAINER_AUTHORIZATION_TOKEN"]
        if let path = settings["AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"] {
            token = try fileContents(of: path).filter { !$0.isNewline }
        }
        request.headers = token.map { [("authorization", $0)] } ?? []
        request.bypassesProxy = true
        return try parseRoleResponse(try fetch(request, address: address), source: "the container role")
    }

    private func fromInstanceRole() throws(BucketError) -> ResolvedCredentials {
        let host = settings["AWS_EC2_METADATA_SERVICE_ENDPOINT"] ?? "http://169.254.169.254"
        func get(_ method: String, _ path: String, _ header: (name: String, value: String)) throws(BucketError)
            -> WebTransfer.Response
        {
            var request = WebTransfer(method, address: host + (host.hasSuffix("/") ? "" : "/") + "latest/" + path)
            request.headers = [header]
            request.bypassesProxy = true
            if method == "PUT" { request.setBody(.empty) }
            return try fetch(request, address: host)
        }
        let token = String(
            decoding: try get("PUT", "api/token", ("x-aws-ec2-metadata-token-ttl-seconds", "60")).body, as: UTF8.self)
        let roles = "meta-data/iam/security-credentials/"
        let header = ("x-aws-ec2-metadata-token", token)
        let name = String(decoding: try get("GET", roles, header).body, as: UTF8.self).prefix { !$0.isNewline }
        return try parseRoleResponse(
            try get("GET", roles + Signature.percentEncoded(String(name), keeping: "+=,@"), header),
            source: "the instance role")
    }

    private func fetch(_ request: WebTransfer, address: String) throws(BucketError) -> WebTransfer.Response {
        var request = request
        request.timeoutSeconds = 10
        let response: WebTransfer.Response
        do throws(WebTransfer.Failure) {
            response = try request.perform()
        } catch {
            throw BucketError(.noCredentials, detail: "\(address): \(BucketError(error).detail)")
        }
        guard response.status == 200 else {
            throw BucketError(
                .noCredentials,
                detail: """
                    \(address) returned no credentials: \
                    \(BucketError(status: response.status, body: response.body).detail)
                    """)
        }
        return response
    }

    private func parseRoleResponse(_ response: WebTransfer.Response, source: String) throws(BucketError)
        -> ResolvedCredentials
    {
        let fields = try? JsonReader.read(ByteSlice(response.body))
        return try parseTemporaryCredentials(response, source: source, tokenField: "Token") { fields?[$0]?.text }
    }

    private func parseTemporaryCredentials(
        _ response: WebTransfer.Response, source: String, tokenField: String, field: (String) -> String?
    ) throws(BucketError) -> ResolvedCredentials {
        guard let id = field("AccessKeyId"), let secret = field("SecretAccessKey") else {
            throw BucketError(.noCredentials, detail: "the response for \(source) contains no credentials")
        }
        // Use the server's time, because the local clock may be wrong.
        let now = response.headers["date"].flatMap { Timestamp(httpDate: $0) } ?? clock.wallClock
        let lifetime = field("Expiration").flatMap(TimeExpression.calendar).map {
            Duration.milliseconds($0.milliseconds - now.milliseconds)
        }
        return ResolvedCredentials(
            key: AccessKey(id: id, secret: secret, token: field(tokenField)), source: source, lifetime: lifetime)
    }
}

extension AccessKey {
    /// Parses one profile of an AWS shared credentials file. Returns nil if the key ID or the secret is missing.
    package init?(profile: String, in text: String) {
        func unquoted(_ text: Substring) -> String {
            let value = text.split(whereSeparator: \.isWhitespace).prefix { !$0.hasPrefix("#") && !$0.hasPrefix(";") }
                .joined(
                    separator: " ")
            return value.count > 1 && "\"'".contains(value.prefix(1)) && value.first == value.last
                ? String(value.dropFirst().dropLast()) : value
        }
        var isInProfile = false
        var values: [String: String] = [:]
        for line in text.split(whereSeparator: \.isNewline).map({ $0.drop(while: \.isWhitespace) }) {
            if line.hasPrefix("[") {
                isInProfile = [profile, "profile " + profile].contains(unquoted(line.dropFirst().prefix { $0 != "]" }))
            } else if isInProfile, let equals = line.firstIndex(where: { $0 == "=" || $0 == ":" }) {
                values[unquoted(line[..<equals]).lowercased()] = unquoted(line[line.index(after: equals)...])
            }
        }
        values = values.filter { !$0.value.isEmpty }
        guard let id = values["aws_access_key_id"], let secret = values["aws_secret_access_key"] else { return nil }
        self.init(id: id, secret: secret, token: values["aws_session_token"])
    }
}
