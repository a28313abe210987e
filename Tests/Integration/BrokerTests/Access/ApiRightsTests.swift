// Every API that a node serves is refused without its rights, and served with them.

import Acl
import Basics
import Bytes
import KafkaProtocol
import Testing

@Suite struct ApiRightsTests {
    private static let refusals: Set<Int64> = Set(
        [
            ErrorCode.topicAuthorizationFailed, .groupAuthorizationFailed, .clusterAuthorizationFailed,
            .transactionalIdAuthorizationFailed, .delegationTokenAuthorizationFailed,
        ].map { Int64($0.rawValue) })

    /// A node with a client that may do everything, and one that may do only what the first allows.
    private struct Listener {
        let kind: ListenerKinds
        let admin: Peer
        let anna: Peer
        /// The latest version of each API that the listener serves.
        let latest: [ApiKey: Int16]

        init(_ kind: ListenerKinds, _ port: UInt16, admin: Peer) throws {
            self.kind = kind
            self.admin = admin
            anna = try Peer(port: port, as: "anna")
            let versions = try anna.call(ApiVersionsRequest(), version: 0).apiKeys
            latest = Dictionary(
                uniqueKeysWithValues: versions.compactMap { entry in
                    ApiKey(rawValue: entry.apiKey).map { ($0, entry.maxVersion) }
                }
            )
        }
    }

    @Test func `each API is refused without its rights, and served with them`() throws {
        try withBroker(GuardedBroker.settings) { broker in
            let admin = try Peer(port: broker.clientPort, as: "admin")
            try prepare(admin)
            let listeners = [
                try Listener(.controller, broker.port, admin: admin),
                try Listener(.broker, broker.clientPort, admin: admin),
            ]
            for listener in listeners {
                for (key, version) in listener.latest.sorted(by: { $0.key.rawValue < $1.key.rawValue }) {
                    // Both clients have logged in, which needs no right.
                    if [.saslHandshake, .saslAuthenticate].contains(key) { continue }
                    let lines = ApiRights.all.filter { $0.key == key && $0.listener ?? listener.kind == listener.kind }
                    #expect(!lines.isEmpty, "\(key) is served, but ApiRights does not say which rights it needs")
                    for line in lines { try check(line, listener, line.version ?? version) }
                }
            }
        }
    }

    /// Makes what has the names of `Names.known`, and a token.
    private func prepare(_ admin: Peer) throws {
        #expect(try admin.create(Names.known.topic) == .none)
        #expect(try admin.produce(try batch(), to: Names.known.topic).errorCode == .none)
        let commit = ApiRights.commit(.known)
        _ = try admin.call(FindCoordinatorRequest { $0.coordinatorKeys = [commit.groupId] }, version: 4)
        while try admin.call(commit, version: 9).topics[0].partitions[0].errorCode != .none {}
        let producer = InitProducerIdRequest {
            $0.transactionalId = Names.known.id
            $0.transactionTimeoutMs = 1000
        }
        let coordinator = FindCoordinatorRequest {
            $0.keyType = 1
            $0.coordinatorKeys = [Names.known.id]
        }
        _ = try admin.call(coordinator, version: 4)
        while try admin.call(producer, version: 4).errorCode != .none {}
        // So the APIs for metrics of clients are announced.
        let subscription = IncrementalAlterConfigsRequest {
            $0.resources = [
                IncrementalAlterConfigsRequest.AlterConfigsResource {
                    $0.resourceType = 16
                    $0.resourceName = "known"
                    $0.configs = [
                        IncrementalAlterConfigsRequest.AlterableConfig {
                            $0.name = "metrics"
                            $0.value = "*"
                        }
                    ]
                }
            ]
        }
        #expect(try admin.call(subscription, version: 1).responses.first?.errorCode == ErrorCode.none)
        #expect(try admin.call(CreateDelegationTokenRequest { $0.maxLifetimeMs = -1 }, version: 2).errorCode == .none)
    }

    private func check(_ line: ApiRights, _ listener: Listener, _ version: Int16) throws {
        let what = "\(line.key) on the listener of \(listener.kind == .broker ? "brokers" : "controllers")"
        let known = try line.exchange(listener.anna, .known, version)
        let ghost = try line.exchange(listener.anna, .ghost, version)
        let sets = line.needs(line.allowedNames)
        if !sets.isEmpty {
            #expect(hidden(known) == hidden(ghost), "\(what): the refusal tells what exists")
        }
        for set in sets {
            for missing in set.indices {
                let others = set.enumerated().filter { $0.offset != missing }.map(\.element)
                let found = try response(line, listener, version, with: others)
                #expect(
                    isRefused(found, line, version, set[missing]),
                    "\(what) without \(set[missing]): \(errors(found, line, version))")
                let fields = try? readResponse(found, line.key, version).fields
                #expect(
                    fields?.hasSilentError != true, "\(what) without \(set[missing]): the error has an empty message")
            }
            let found = try response(line, listener, version, with: set)
            #expect(isServed(found, line, version), "\(what) with \(set): \(errors(found, line, version))")
        }
        if sets.isEmpty { #expect(isServed(known, line, version), "\(what): \(errors(known, line, version))") }
    }

    private func response(_ line: ApiRights, _ listener: Listener, _ version: Int16, with rights: [Right]) throws
        -> ByteSlice
    {
        try listener.admin.allow(
            rights.map {
                AccessRule(
                    .allow, principal: GuardedBroker.anna, operation: $0.operation, type: $0.resource.type,
                    name: $0.resource.name)
            })
        let response = try line.exchange(listener.anna, line.allowedNames, version)
        try listener.admin.deleteAllRules()
        return response
    }

    /// A response in which nothing tells known names from others.
    private func hidden(_ response: ByteSlice) -> String {
        String(decoding: response.array, as: Unicode.ASCII.self).replacing("known", with: "ghost")
    }

    private func errors(_ response: ByteSlice, _ line: ApiRights, _ version: Int16) -> Set<Int64> {
        guard let fields = try? readResponse(response, line.key, version).fields else { return [-100] }
        return fields.errors.union(fields.partitionErrors)
    }

    private func isRefused(_ response: ByteSlice, _ line: ApiRights, _ version: Int16, _ right: Right) -> Bool {
        if case .silence(let name) = line.answer {
            return !hidden(response).contains(name.replacing("known", with: "ghost"))
                && errors(response, line, version).isSubset(of: Set([0, Int64(right.refusal.rawValue)]))
        }
        return errors(response, line, version).contains(Int64(right.refusal.rawValue))
    }

    private func isServed(_ response: ByteSlice, _ line: ApiRights, _ version: Int16) -> Bool {
        if case .silence(let name) = line.answer {
            return hidden(response).contains(name.replacing("known", with: "ghost"))
        }
        return errors(response, line, version).isDisjoint(with: ApiRightsTests.refusals)
    }
}

extension FieldDump {
    /// Whether an error has an empty text. Clients have a text of their own where there is none.
    fileprivate var hasSilentError: Bool {
        let isError = !errorCodes.allSatisfy { $0 == 0 }
        return entries.contains { entry in
            switch entry.value {
            case .text(let text): isError && entry.name == "errorMessage" && text.isEmpty
            case .array(let elements):
                elements.contains { if case .object(let inner) = $0 { inner.hasSilentError } else { false } }
            default: false
            }
        }
    }

    private var errorCodes: [Int64] {
        entries.compactMap { if case .integer(let code) = $0.value, $0.name == "errorCode" { code } else { nil } }
    }

    /// The errors of partitions where the field has a name of its own.
    fileprivate var partitionErrors: Set<Int64> {
        entries.reduce(into: []) { found, entry in
            switch entry.value {
            case .integer(let code) where entry.name == "partitionErrorCode": found.insert(code)
            case .array(let elements):
                for case .object(let inner) in elements { found.formUnion(inner.partitionErrors) }
            default: break
            }
        }
    }
}
