// The interface to an object storage bucket: whole-object writes, ranged reads and ordered listings.
//
// A request that got no response may have been applied, or may still be applied later.

package import Bytes

/// Thread-safe and non-blocking.
package protocol Bucket: Sendable {
    /// `completion` runs once, on any thread. It must not block.
    func send(_ request: BucketRequest, completion: @escaping @Sendable (Result<BucketResponse, BucketError>) -> Void)
    /// Yields the CPU to waiting threads. Long-running completions call this periodically.
    func yieldProcessor()
}

extension Bucket {
    package func yieldProcessor() {}
}

package enum BucketRequest: Sendable {
    case put(String, ByteSlice, Condition? = nil)
    case upload(String, Upload)
    /// Reads a whole object of at most `BucketResponse.maxBodyBytes` bytes.
    case get(String)
    /// Writes a range of an object to the start of a file.
    case download(String, Range<Int>, to: any File)
    /// Lists up to 1,000 names following `after`. With `byDirectories`, each name is cut at the first slash after the
    /// prefix.
    case list(prefix: String, after: String = "", byDirectories: Bool = false)
    /// Succeeds even if the object does not exist.
    case delete(String)

    package enum Condition: Hashable, Sendable {
        case absent
        /// The object's ETag still equals `etag`.
        case unchanged(tag: String)
    }

    /// A byte range of a local file to upload.
    package struct Upload: Sendable {
        package var file: any File
        package var range: Range<Int>
        package var bytesPerSecond: Int
        /// Called after the range has been read to compute its digest. Returning false aborts the upload.
        package var isUnchanged: @Sendable () -> Bool

        package init(
            _ file: any File, range: Range<Int>, bytesPerSecond: Int, isUnchanged: @escaping @Sendable () -> Bool
        ) {
            self.file = file
            self.range = range
            self.bytesPerSecond = bytesPerSecond
            self.isUnchanged = isUnchanged
        }
    }

    package enum Operation: String, CaseIterable, Sendable {
        case write, read, list, delete
    }

    package var operation: Operation {
        switch self {
        case .put, .upload: .write
        case .get, .download: .read
        case .list: .list
        case .delete: .delete
        }
    }
}

package struct BucketResponse: Sendable {
    package static let maxBodyBytes = 64 << 20

    package var body = ByteSlice.empty
    /// The object's ETag.
    package var etag = ""
    package var listed: [(name: String, size: Int)] = []
    /// Whether the listing was truncated.
    package var hasMore = false

    package init() {}
}

package struct BucketError: Error, Hashable, Sendable, CustomStringConvertible {
    package enum Kind: String, CaseIterable, Sendable {
        case notFound, conditionFailed, unconfigured, noBucket, wrongRegion, noCredentials, badCredentials,
            expiredCredentials
        case denied, wrongClock, full, busy, frozen, unreachable, untrusted, serverFailure, localFailure,
            notImplemented, unconfirmed, other
    }

    package var kind: Kind
    /// The error message from the server or operating system.
    package var detail: String

    package init(_ kind: Kind, detail: String = "") {
        self.kind = kind
        self.detail = detail
    }

    package var description: String { cause + (detail.isEmpty ? "" : " (\(detail))") }
    package var cause: String { explanation.cause }
    package var remedy: String { explanation.remedy }

    private var explanation: (cause: String, remedy: String) {
        let s3 = "rsm.config.storage.s3."
        let key = "give the broker valid credentials; it reloads them within a minute"
        return switch kind {
        case .notFound:
            ("an object is missing", "check that no lifecycle rule or other program deletes objects from the bucket")
        case .conditionFailed:
            ("somebody else has changed an object", "check that no other cluster has the same cluster ID")
        case .unconfigured:
            ("it has no bucket", "set remote.log.storage.system.enable=true and \(s3)bucket.name on every broker")
        case .noBucket: ("there is no such bucket", "create it, or correct \(s3)bucket.name and \(s3)endpoint.url")
        case .wrongRegion: ("the bucket is in another region", "correct \(s3)region")
        case .noCredentials:
            (
                "there are no credentials",
                """
                set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give the broker a shared credentials file or \
                a web identity; for an IAM role, set martlet.remote.credentials=container or instance
                """
            )
        case .badCredentials: ("the store does not accept the key", key)
        case .expiredCredentials: ("the key has expired", key)
        case .denied:
            (
                "the store denies access",
                "grant the broker s3:GetObject, s3:PutObject, s3:DeleteObject and s3:ListBucket on the bucket"
            )
        case .wrongClock: ("the clocks of the store and of this machine differ", "synchronize both clocks with NTP")
        case .full: ("the store is full", "increase the bucket's capacity, or reduce topic retention")
        case .busy:
            (
                "the store asks for fewer requests",
                "increase the object store's capacity, or set the remote.log.manager quotas"
            )
        case .frozen:
            ("an object is in an archive", "restore it, and remove the lifecycle rule that archived it")
        case .unreachable:
            ("the store does not respond", "check that it is running and reachable, and verify \(s3)endpoint.url")
        case .untrusted:
            ("the certificate of the store is not trusted", "set martlet.remote.ca.file to its CA certificate")
        case .serverFailure:
            ("the store fails", "check the object store's log; some stores return this error when they are full")
        case .localFailure:
            ("this machine cannot read or keep the records", "check the broker's disk, and its log for the cause")
        case .notImplemented:
            (
                "the store does not implement a request",
                "use an object store that supports S3 PUT, ranged GET, DELETE and ListObjectsV2"
            )
        case .unconfirmed:
            (
                "an uploaded object is not in the store's listing",
                "check the logs of the object store and of any proxy in front of it"
            )
        case .other:
            ("the store refuses a request", "see the broker's log for the response, and check \(s3)endpoint.url")
        }
    }
}

/// A placeholder for nodes with no bucket configured. Every request fails.
package struct NoBucket: Bucket {
    package init() {}

    package func send(
        _ request: BucketRequest, completion: @escaping @Sendable (Result<BucketResponse, BucketError>) -> Void
    ) {
        completion(.failure(BucketError(.unconfigured)))
    }
}
