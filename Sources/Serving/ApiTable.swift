// The table of the APIs that a node serves, and the dispatch of requests to their handlers. A row has all that a node knows of a kind of
// request, but for its rights, which the type of the request has. ApiVersions, the names of metrics, what an envelope may carry and
// Docs/protocol-support.md follow from the rows, which are in `ApiTable+Serving` and `ApiTable+Administration`.

package import Authorization
package import Bytes
package import Metadata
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
    /// The type of the request if brokers forward it to the active controller.
    fileprivate let forwardedType: (any ControllerRequest.Type)?
    /// What Docs/protocol-support.md says of the API, such as a difference from Kafka.
    package let remark: String

    /// Without other words, a request between nodes is long and runs beside anything; all others are short and run alone.
    ///
    /// With `forwardedAs` a broker forwards the request, and the active controller checks the rights of the client. `usualForm` handles the
    /// most frequent form of the request before it is decoded; for any other form it does nothing and returns false.
    package init<Request: GuardedRequest>(
        _ type: Request.Type, kind: RequestKind = .administration, beside: Concurrency? = nil, length: Length? = nil,
        upTo latest: Int16? = nil, announcedMin: Int16? = nil, forwardedAs forwardedType: (any ControllerRequest.Type)? = nil,
        remark: String = "", usualForm: (@Sendable (ByteReader, Call) -> Bool)? = nil,
        _ handler: @escaping @Sendable (Request, Call) -> Void
    ) {
        key = Request.apiKey
        versions = Request.versions.lowerBound...(latest ?? Request.versions.upperBound)
        self.announcedMin = announcedMin ?? Request.versions.lowerBound
        traits = Traits(kind: kind, concurrency: beside ?? (kind == .node ? .anything : .nothing))
        bytesMax = (length ?? (kind == .node ? .long : .short)).bytesMax
        elementsMax = key.listeners.contains(.broker) ? 400_000 : .max
        (self.forwardedType, self.remark) = (forwardedType, remark)
        let isForwarded = forwardedType != nil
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

package final class ApiTable: Sendable {
    /// All served APIs, sorted by key.
    let all: [Api]
    private let byNumber: [Api?]
    /// Apart from the rows, which have references to count.
    private let traitsByNumber: [Api.Traits]

    /// The APIs of clients' records, groups, share groups and transactions, those between nodes, and `others`.
    package init(adding others: [Api]) {
        all = (ApiTable.serving + others).sorted { $0.key.rawValue < $1.key.rawValue }
        var table: [Api?] = []
        for api in all {
            while table.count <= Int(api.key.rawValue) { table.append(nil) }
            table[Int(api.key.rawValue)] = api
        }
        byNumber = table
        traitsByNumber = table.map { $0?.traits ?? Api.Traits() }
    }

    package subscript(key: ApiKey) -> Api? {
        let number = Int(key.rawValue)
        return number < byNumber.count ? byNumber[number] : nil
    }

    /// An API that is not served has the defaults.
    func traits(of key: ApiKey) -> Api.Traits {
        let number = Int(key.rawValue)
        return number < traitsByNumber.count ? traitsByNumber[number] : Api.Traits()
    }

    /// The APIs that listeners of `kind` serve.
    package func served(on kind: ListenerKinds) -> [Api] { all.filter { $0.key.listeners.contains(kind) } }

    /// The requests of clients that brokers forward to the active controller.
    package var forwarded: [any ControllerRequest.Type] { all.compactMap(\.forwardedType) }

    /// Decodes a request and runs its handler. `reader` is behind the request header.
    func handle(_ reader: inout ByteReader, _ call: Call) {
        let (key, version) = (call.context.apiKey, call.version)
        guard let api = self[key], key.listeners.contains(call.context.origin.kind) else {
            return call.fail("the listener does not serve \(key)")
        }
        guard api.versions.contains(version) else {
            // Only ApiVersions has a response that every client can read (KIP-511).
            return key == .apiVersions
                ? ApiVersionsHandler.rejectVersion(call) : call.fail("unsupported version \(version) of \(key)")
        }
        guard reader.remaining <= api.bytesMax else {
            return failAsTooLong(call, "of \(reader.remaining) bytes, and such requests have at most \(api.bytesMax)")
        }
        reader.elementsLeft = api.elementsMax
        call.shard.counters.count(key)
        call.startWork()
        defer { call.stopWork() }
        do {
            try api.handle(&reader, call)
        } catch {
            guard error.reason != .tooManyElements else { return failAsTooLong(call, "with more than \(api.elementsMax) parts") }
            call.fail("a malformed request: \(key) version \(version): \(error)")
        }
    }

    private func failAsTooLong(_ call: Call, _ size: String) {
        call.fail("a \(call.context.apiKey) request \(size): name fewer topics, partitions or other things at once")
    }
}
