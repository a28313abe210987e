// Where the key for the bucket comes from. With `martlet.remote.credentials=auto` the first of these that is there
// counts:
//
//     rsm.config.storage.aws.access.key.id and .secret.access.key
//     AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_SESSION_TOKEN
//     AWS_WEB_IDENTITY_TOKEN_FILE with AWS_ROLE_ARN
//     the section AWS_PROFILE of AWS_SHARED_CREDENTIALS_FILE or ~/.aws/credentials
//
// The role of a container or of an instance is asked for only if the setting names it: a silent fall back to it hides
// mistakes.

import Basics
import Bytes
import Configuration
import Environment
import HttpClientIO
import Reactor
import Synchronization

/// Any thread may call, and calls may block.
final class Credentials: Sendable {
    private struct Found {
        var key: AccessKey
        var source: String
        /// For how long the key is valid; nil if it does not say.
        var lifetime: Duration?
    }

    private struct State {
        var result: Result<AccessKey, BucketError>?
        var source = ""
        var readAt = Instant(nanoseconds: .min)
        var renewAt = Instant(nanoseconds: .min)
        var endsAt = Instant.distantFuture
    }

    /// A file may change, and a failure end.
    private static let rereadInterval = Duration.seconds(60)
    private static let retryInterval = Duration.seconds(2)

    private let node: NodeConfiguration
    private let settings: S3Settings
    private let clock: any Clock
    private let logger: Logger
    private let state = Mutex(State())
    /// Held while a thread asks the source, which can take as long as its timeout.
    private let renewal = Mutex(())

    init(_ node: NodeConfiguration, settings: S3Settings, clock: any Clock, logger: Logger) {
        self.node = node
        self.settings = settings
        self.clock = clock
        self.logger = logger
    }

    /// One thread renews the key. The others continue with the current key while it is valid, and wait otherwise.
    func key() throws(BucketError) -> AccessKey {
        let current = state.withLock { $0 }
        if let known = current.result, clock.now < current.renewAt { return try known.get() }
        if case .success(let key) = current.result, clock.now < current.endsAt {
            let renewed = renewal.withLockIfAvailable { _ in renewIfDue() }
            return try (renewed ?? .success(key)).get()
        }
        return try renewal.withLock { _ in renewIfDue() }.get()
    }

    /// The store has refused the key, so its source is read again soon.
    func invalidate() { state.withLock { $0.renewAt = min($0.renewAt, $0.readAt + Credentials.retryInterval) } }

    private func renewIfDue() -> Result<AccessKey, BucketError> {
        if let known = state.withLock({ clock.now < $0.renewAt ? $0.result : nil }) { return known }
        let found = Result { () throws(BucketError) in try find() }
        return state.withLock { record(found, in: &$0) }
    }

    private func record(_ found: Result<Found, BucketError>, in state: inout State) -> Result<AccessKey, BucketError> {
        let now = clock.now
        state.readAt = now
        state.renewAt = now + Credentials.retryInterval
        if case .success(let found) = found {
            state.renewAt =
                now + max(found.lifetime.map { $0 * 3 / 4 } ?? Credentials.rereadInterval, Credentials.retryInterval)
            state.endsAt = found.lifetime.map { now + $0 } ?? now + Credentials.rereadInterval
            if exchange(&state.source, with: found.source) != found.source {
                logger.info("bucket", message: "found a key", fields: [("source", found.source)])
            }
        } else if case .success(let former) = state.result, now < state.endsAt {
            return .success(former)
        }
        state.result = found.map(\.key)
        return found.map(\.key)
    }

    private func find() throws(BucketError) -> Found {
        switch node[BrokerKeys.remoteCredentials] {
        case "container": return try ofContainer()
        case "instance": return try ofInstance()
        default: break
        }
        if let id = node[BrokerKeys.rsmConfigStorageAwsAccessKeyId], !id.isEmpty {
            return Found(
                key: AccessKey(id: id, secret: node[BrokerKeys.rsmConfigStorageAwsSecretAccessKey] ?? ""),
                source: "the configuration")
        }
        if let id = settings["AWS_ACCESS_KEY_ID"] {
            guard let secret = settings["AWS_SECRET_ACCESS_KEY"] else {
                throw BucketError(.noCredentials, detail: "AWS_ACCESS_KEY_ID is set, and AWS_SECRET_ACCESS_KEY is not")
            }
            return Found(
                key: AccessKey(id: id, secret: secret, token: settings["AWS_SESSION_TOKEN"]), source: "the environment")
        }
        if let path = settings["AWS_WEB_IDENTITY_TOKEN_FILE"] { return try ofWebIdentity(path) }
        let path = settings["AWS_SHARED_CREDENTIALS_FILE"] ?? (settings["HOME"] ?? "") + "/.aws/credentials"
        let profile = settings["AWS_PROFILE"] ?? "default"
        guard let key = AccessKey(profile: profile, in: try text(of: path)) else {
            throw BucketError(
                .noCredentials,
                detail: "\(path) has no section [\(profile)] with aws_access_key_id and aws_secret_access_key")
        }
        return Found(key: key, source: "[\(profile)] of \(path)")
    }

    private func text(of path: String) throws(BucketError) -> String {
        do {
            guard let content = try InputFile.contents(of: path, limit: 1 << 20) else {
                throw BucketError(.noCredentials, detail: "it is larger than 1 MiB")
            }
            return try decodeText(content.array)
        } catch {
            throw BucketError(
                .noCredentials,
                detail: error is FileError ? "\(error)" : "\(path): \((error as? BucketError)?.detail ?? "\(error)")")
        }
    }

    // MARK: Temporary keys

    private func ofWebIdentity(_ path: String) throws(BucketError) -> Found {
        let suffix = settings.region.hasPrefix("cn-") ? ".cn" : ""
        // The token is a credential. With a custom store, either that store or Amazon could be the wrong recipient.
        let amazon = settings.ownEndpoint == nil ? "https://sts.\(settings.region).amazonaws.com\(suffix)" : nil
        guard let address = settings["AWS_ENDPOINT_URL_STS"] ?? settings["AWS_ENDPOINT_URL"] ?? amazon else {
            throw BucketError(
                .noCredentials,
                detail:
                    "the store has a custom endpoint, so set AWS_ENDPOINT_URL_STS to the service that may receive the web identity token"
            )
        }
        let form = [
            ("Action", "AssumeRoleWithWebIdentity"), ("Version", "2011-06-15"), ("DurationSeconds", "3600"),
            ("RoleSessionName", settings["AWS_ROLE_SESSION_NAME"] ?? "martlet-\(node.nodeId)"),
            ("RoleArn", settings["AWS_ROLE_ARN"] ?? ""),
            ("WebIdentityToken", try text(of: path).filter { !$0.isWhitespace }),
        ]
        var request = WebTransfer("POST", address: address)
        request.setBody(ByteSlice(Array(Signature.query(form.filter { !$0.1.isEmpty }).utf8)))
        request.headers = [("content-type", "application/x-www-form-urlencoded"), ("expect", "")]
        request.trustedFile = settings.trustedFile
        let response = try fetch(request, address: address)
        let fields = XmlText(response.body[...])
        return try temporary(response, source: "the web identity in \(path)", token: "SessionToken") { fields[$0] }
    }

    private func ofContainer() throws(BucketError) -> Found {
        let relative = settings["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"].map { "http://169.254.170.2" + $0 }
        guard let address = settings["AWS_CONTAINER_CREDENTIALS_FULL_URI"] ?? relative else {
            throw BucketError(.noCredentials, detail: "the container has no AWS_CONTAINER_CREDENTIALS_FULL_URI")
        }
        var request = WebTransfer("GET", address: address)
        var token = settings["AWS_CONTAINER_AUTHORIZATION_TOKEN"]
        if let path = settings["AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"] {
            token = try text(of: path).filter { !$0.isNewline }
        }
        request.headers = token.map { [("authorization", $0)] } ?? []
        request.isDirect = true
        return try role(try fetch(request, address: address), source: "the role of the container")
    }

    private func ofInstance() throws(BucketError) -> Found {
        let host = settings["AWS_EC2_METADATA_SERVICE_ENDPOINT"] ?? "http://169.254.169.254"
        func get(_ method: String, _ path: String, _ header: (name: String, value: String)) throws(BucketError)
            -> WebTransfer.Response
        {
            var request = WebTransfer(method, address: host + (host.hasSuffix("/") ? "" : "/") + "latest/" + path)
            request.headers = [header]
            request.isDirect = true
            if method == "PUT" { request.setBody(.empty) }
            return try fetch(request, address: host)
        }
        let token = String(
            decoding: try get("PUT", "api/token", ("x-aws-ec2-metadata-token-ttl-seconds", "60")).body, as: UTF8.self)
        let roles = "meta-data/iam/security-credentials/"
        let header = ("x-aws-ec2-metadata-token", token)
        let name = String(decoding: try get("GET", roles, header).body, as: UTF8.self).prefix { !$0.isNewline }
        return try role(
            try get("GET", roles + Signature.escaped(String(name), keeping: "+=,@"), header),
            source: "the role of the instance")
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
                detail: "\(address) gives no key: \(BucketError(status: response.status, body: response.body).detail)")
        }
        return response
    }

    private func role(_ response: WebTransfer.Response, source: String) throws(BucketError) -> Found {
        let fields = try? JsonReader.read(ByteSlice(response.body))
        return try temporary(response, source: source, token: "Token") { fields?[$0]?.text }
    }

    private func temporary(
        _ response: WebTransfer.Response, source: String, token: String, field: (String) -> String?
    ) throws(BucketError) -> Found {
        guard let id = field("AccessKeyId"), let secret = field("SecretAccessKey") else {
            throw BucketError(.noCredentials, detail: "the response for \(source) has no key")
        }
        // The clock of this machine may be wrong.
        let now = response.headers["date"].flatMap { Timestamp(httpDate: $0) } ?? clock.wallClock
        let lifetime = field("Expiration").flatMap(TimeExpression.calendar).map {
            Duration.milliseconds($0.milliseconds - now.milliseconds)
        }
        return Found(key: AccessKey(id: id, secret: secret, token: field(token)), source: source, lifetime: lifetime)
    }
}

extension AccessKey {
    /// Reads a section of a shared file. Nil if it lacks a part of the key.
    package init?(profile: String, in text: String) {
        func plain(_ text: Substring) -> String {
            let word = text.split(whereSeparator: \.isWhitespace).prefix { !$0.hasPrefix("#") && !$0.hasPrefix(";") }
                .joined(
                    separator: " ")
            return word.count > 1 && "\"'".contains(word.prefix(1)) && word.first == word.last
                ? String(word.dropFirst().dropLast()) : word
        }
        var isInside = false
        var values: [String: String] = [:]
        for line in text.split(whereSeparator: \.isNewline).map({ $0.drop(while: \.isWhitespace) }) {
            if line.hasPrefix("[") {
                isInside = [profile, "profile " + profile].contains(plain(line.dropFirst().prefix { $0 != "]" }))
            } else if isInside, let equals = line.firstIndex(where: { $0 == "=" || $0 == ":" }) {
                values[plain(line[..<equals]).lowercased()] = plain(line[line.index(after: equals)...])
            }
        }
        values = values.filter { !$0.value.isEmpty }
        guard let id = values["aws_access_key_id"], let secret = values["aws_secret_access_key"] else { return nil }
        self.init(id: id, secret: secret, token: values["aws_session_token"])
    }
}
