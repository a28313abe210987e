// Checks that every API a node serves is denied without the permissions in `ApiPermissions` and allowed with them.

import Acl
import Basics
import Bytes
import KafkaProtocol
import Testing

@Suite struct ApiPermissionsTests {
    private static let authorizationErrors: Set<Int64> = Set(
        [
            ErrorCode.topicAuthorizationFailed, .groupAuthorizationFailed, .clusterAuthorizationFailed,
            .transactionalIdAuthorizationFailed, .delegationTokenAuthorizationFailed,
        ].map { Int64($0.rawValue) })

    /// A listener under test, with a super user (`admin`) and a client that has only the ACLs granted to it (`anna`).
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

    @Test func `each API is denied without its permissions and allowed with them`() throws {
        try withBroker(SecuredBroker.settings) { broker in
            let admin = try Peer(port: broker.clientPort, as: "admin")
            try prepare(admin)
            let listeners = [
                try Listener(.controller, broker.port, admin: admin),
                try Listener(.broker, broker.clientPort, admin: admin),
            ]
            for listener in listeners {
                for (key, version) in listener.latest.sorted(by: { $0.key.rawValue < $1.key.rawValue }) {
                    // Both clients have already authenticated, which requires no permission.
                    if [.saslHandshake, .saslAuthenticate].contains(key) { continue }
                    let apiCases = ApiPermissions.all.filter {
                        $0.key == key && $0.listener ?? listener.kind == listener.kind
                    }
                    #expect(!apiCases.isEmpty, "\(key) is served, but ApiPermissions does not list its permissions")
                    for apiCase in apiCases { try check(apiCase, listener, apiCase.version ?? version) }
                }
            }
        }
    }

    /// Creates the resources in `TestResourceNames.known` and a delegation token.
    private func prepare(_ admin: Peer) throws {
        #expect(try admin.create(TestResourceNames.known.topic) == .none)
        #expect(try admin.produce(try batch(), to: TestResourceNames.known.topic).errorCode == .none)
        let commit = ApiPermissions.commit(.known)
        _ = try admin.call(FindCoordinatorRequest { $0.coordinatorKeys = [commit.groupId] }, version: 4)
        while try admin.call(commit, version: 9).topics[0].partitions[0].errorCode != .none {}
        let producer = InitProducerIdRequest {
            $0.transactionalId = TestResourceNames.known.id
            $0.transactionTimeoutMs = 1000
        }
        let coordinator = FindCoordinatorRequest {
            $0.keyType = 1
            $0.coordinatorKeys = [TestResourceNames.known.id]
        }
        _ = try admin.call(coordinator, version: 4)
        while try admin.call(producer, version: 4).errorCode != .none {}
        // The client telemetry APIs are advertised only when a subscription exists.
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

    private func check(_ apiCase: ApiPermissions, _ listener: Listener, _ version: Int16) throws {
        let context = "\(apiCase.key) on the listener of \(listener.kind == .broker ? "brokers" : "controllers")"
        let known = try apiCase.exchange(listener.anna, .known, version)
        let nonexistent = try apiCase.exchange(listener.anna, .nonexistent, version)
        let sets = apiCase.needs(apiCase.allowedNames)
        if !sets.isEmpty {
            #expect(normalized(known) == normalized(nonexistent), "\(context): the refusal tells what exists")
        }
        for set in sets {
            for missing in set.indices {
                let others = set.enumerated().filter { $0.offset != missing }.map(\.element)
                let found = try response(apiCase, listener, version, with: others)
                #expect(
                    isDenied(found, apiCase, version, set[missing]),
                    "\(context) without \(set[missing]): \(errors(found, apiCase, version))")
                let fields = try? readResponse(found, apiCase.key, version).fields
                #expect(
                    fields?.hasEmptyErrorMessage != true,
                    "\(context) without \(set[missing]): the error has an empty message")
            }
            let found = try response(apiCase, listener, version, with: set)
            #expect(isServed(found, apiCase, version), "\(context) with \(set): \(errors(found, apiCase, version))")
        }
        if sets.isEmpty { #expect(isServed(known, apiCase, version), "\(context): \(errors(known, apiCase, version))") }
    }

    private func response(
        _ apiCase: ApiPermissions, _ listener: Listener, _ version: Int16, with permissions: [RequiredPermission]
    ) throws
        -> ByteSlice
    {
        try listener.admin.allow(
            permissions.map {
                AclBinding(
                    .allow, principal: SecuredBroker.anna, operation: $0.operation, type: $0.resource.type,
                    name: $0.resource.name)
            })
        let response = try apiCase.exchange(listener.anna, apiCase.allowedNames, version)
        try listener.admin.deleteAllAcls()
        return response
    }

    /// Returns the response as text, with the names of existing resources replaced by those of nonexistent ones.
    private func normalized(_ response: ByteSlice) -> String {
        String(decoding: response.array, as: Unicode.ASCII.self).replacing("known", with: "ghost")
    }

    private func errors(_ response: ByteSlice, _ apiCase: ApiPermissions, _ version: Int16) -> Set<Int64> {
        guard let fields = try? readResponse(response, apiCase.key, version).fields else { return [-100] }
        return fields.errors.union(fields.partitionErrors)
    }

    private func isDenied(
        _ response: ByteSlice, _ apiCase: ApiPermissions, _ version: Int16, _ permission: RequiredPermission
    ) -> Bool {
        if case .omission(let name) = apiCase.denial {
            return !normalized(response).contains(name.replacing("known", with: "ghost"))
                && errors(response, apiCase, version).isSubset(of: Set([0, Int64(permission.denialError.rawValue)]))
        }
        return errors(response, apiCase, version).contains(Int64(permission.denialError.rawValue))
    }

    private func isServed(_ response: ByteSlice, _ apiCase: ApiPermissions, _ version: Int16) -> Bool {
        if case .omission(let name) = apiCase.denial {
            return normalized(response).contains(name.replacing("known", with: "ghost"))
        }
        return errors(response, apiCase, version).isDisjoint(with: ApiPermissionsTests.authorizationErrors)
    }
}

extension FieldDump {
    /// Whether any error has an empty message. Clients substitute their default text only for a null message.
    fileprivate var hasEmptyErrorMessage: Bool {
        let isError = !errorCodes.allSatisfy { $0 == 0 }
        return entries.contains { entry in
            switch entry.value {
            case .text(let text): isError && entry.name == "errorMessage" && text.isEmpty
            case .array(let elements):
                elements.contains { if case .object(let inner) = $0 { inner.hasEmptyErrorMessage } else { false } }
            default: false
            }
        }
    }

    private var errorCodes: [Int64] {
        entries.compactMap { if case .integer(let code) = $0.value, $0.name == "errorCode" { code } else { nil } }
    }

    /// The values of all fields named "partitionErrorCode".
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
