// A row of the table of APIs: all that a node knows of a kind of request, but for its rights, which the type of the request has.

package import Authorization
package import Bytes
package import Monitoring
package import WireProtocol

/// An API with the versions that this broker serves.
package final class Api: Sendable {
    /// Which requests of a connection a request may be in flight together with (`KafkaSession`).
    package enum Concurrency: Sendable {
        case nothing
        case sameApi
        /// Heartbeats and commits: the coordinator of a group handles them in the order in which they arrive.
        case membership
        /// Nodes send these to each other, and none relies on an earlier one.
        case anything
    }

    /// The longest request. The event loop decodes and handles a request at once, and others wait.
    package enum Length: Sendable {
        /// It has names and numbers.
        case short
        /// It may name all partitions.
        case long
        /// It carries records, or what members and clients write for each other.
        case any

        var bytesMax: Int {
            switch self {
            case .short: 1 << 20
            case .long: 8 << 20
            case .any: .max
            }
        }
    }

    /// What a connection needs to know before the request is decoded.
    package struct Traits: Sendable {
        /// What its time counts for in metrics.
        package var kind = RequestKind.administration
        var concurrency = Concurrency.nothing
    }

    package let key: ApiKey
    package let versions: ClosedRange<Int16>
    /// The lowest version that ApiVersions announces. For Produce it is below `versions`: librdkafka compresses nothing unless
    /// the broker announces version 0.
    let announcedMin: Int16
    package let traits: Traits
    let bytesMax: Int
    /// The most elements in all lists of a request together: topics, partitions, members. Controllers get the replicas of whole brokers.
    let elementsMax: Int
    let handle: @Sendable (inout ByteReader, Call) throws(DecodeError) -> Void

    /// Without other words, a request between nodes is long and runs beside anything; all others are short and run alone.
    ///
    /// `isForwarded`: a broker forwards the request, and the active controller checks the rights of the client. `usualForm` handles the most
    /// frequent form of the request before it is decoded; for any other form it does nothing and returns false.
    package init<Request: GuardedRequest>(
        _ type: Request.Type, kind: RequestKind = .administration, beside: Concurrency? = nil, length: Length? = nil,
        upTo latest: Int16? = nil, announcedMin: Int16? = nil, isForwarded: Bool = false,
        usualForm: (@Sendable (ByteReader, Call) -> Bool)? = nil, _ handler: @escaping @Sendable (Request, Call) -> Void
    ) {
        key = Request.apiKey
        versions = Request.versions.lowerBound...(latest ?? Request.versions.upperBound)
        self.announcedMin = announcedMin ?? Request.versions.lowerBound
        traits = Traits(kind: kind, concurrency: beside ?? (kind == .node ? .anything : .nothing))
        bytesMax = (length ?? (kind == .node ? .long : .short)).bytesMax
        elementsMax = key.listeners.contains(.broker) ? 400_000 : .max
        handle = { (reader, call) throws(DecodeError) in
            if let usualForm, usualForm(reader, call) { return }
            let request = try Request(checking: &reader, version: call.version)
            guard let access = call.access, !isForwarded || call.context.origin.isForControllers else {
                return handler(request, call)
            }
            call.restrict(request, to: access, handler)
        }
    }
}
