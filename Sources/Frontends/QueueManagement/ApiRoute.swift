// The route table of the RabbitMQ-compatible management API, relative to `/api/`. `*` matches one path segment, and the
// first matching route wins. `ApiCall` checks the route's required role (user tag) before it runs the handler.

import AmqpEncoding
import QueueEngine
import Basics
import Environment

struct ApiRoute: Sendable {
    let method: String
    let parts: [String]
    let role: UserRole
    let handle: @Sendable (ApiCall) throws -> Void

    func matches(_ path: [[UInt8]]) -> Bool {
        parts.count == path.count && zip(parts, path).allSatisfy { $0 == "*" || $0.utf8.elementsEqual($1) }
    }

    /// `paths` is space-separated.
    private static func routes(
        _ method: String, paths: String, role: UserRole = .management,
        handle: @escaping @Sendable (ApiCall) throws -> Void
    ) -> [ApiRoute] {
        paths.split(separator: " ").map {
            ApiRoute(method: method, parts: $0.split(separator: "/").map(String.init), role: role, handle: handle)
        }
    }

    static let all = Array([cluster, queues, routing, clients, access, unsupported].joined().joined())

    private static let cluster: [[ApiRoute]] = [
        routes("GET", paths: "overview") { try $0.showOverview() },
        routes("GET", paths: "cluster-name") { $0.respond(["name": $0.clusterName]) },
        routes("GET", paths: "nodes nodes/*", role: .monitoring) { $0.listNodes() },
        routes("GET", paths: "feature-flags") { $0.listFeatureFlags() },
        routes("GET", paths: "health/checks/node-is-quorum-critical") { $0.checkQuorumCritical() },
        routes("GET", paths: "health/checks/alarms") { $0.checkAlarms(of: nil) },
        routes("GET", paths: "health/checks/local-alarms") { $0.checkAlarms(of: [$0.engine.nodeId]) },
        routes(
            "GET",
            paths:
                """
                health/checks/virtual-hosts health/checks/is-in-service health/checks/ready-to-serve-clients \
                healthchecks/node
                """
        ) {
            $0.checkService()
        },
        routes("GET", paths: "aliveness-test/*") {
            _ = try $0.virtualHost()
            $0.checkService()
        },
        routes("GET", paths: "health/checks/port-listener/*") { $0.checkListener("port") },
        routes("GET", paths: "health/checks/protocol-listener/*") { $0.checkListener("protocol") },
        routes("GET", paths: "definitions definitions/*", role: .administrator) { try $0.export() },
        routes("POST", paths: "definitions definitions/*", role: .administrator) { try DefinitionsImport($0).start() },
    ]

    private static let queues: [[ApiRoute]] = [
        routes("GET", paths: "queues queues/detailed queues/*") { try $0.listQueues() },
        routes("GET", paths: "queues/*/*") { try $0.showQueue(until: $0.engine.loop.now + .seconds(2)) },
        routes("PUT", paths: "queues/*/*") { try $0.declareQueue() },
        routes("DELETE", paths: "queues/*/*") { try $0.deleteQueue() },
        routes("DELETE", paths: "queues/*/*/contents") {
            try $0.perform(.purge(try $0.queue().name), outcome: .init(status: 204))
        },
        routes("POST", paths: "queues/*/*/get") { try $0.getMessages() },
        routes("POST", paths: "queues/*/*/move") { try $0.moveMessages() },
        routes("POST", paths: "exchanges/*/*/publish") { try $0.publish() },
    ]

    private static let routing: [[ApiRoute]] = [
        routes("GET", paths: "exchanges exchanges/*") {
            try $0.listExchanges()
        },
        routes("GET", paths: "exchanges/*/*") { try $0.showExchange() },
        routes("PUT", paths: "exchanges/*/*") { try $0.declareExchange() },
        routes("DELETE", paths: "exchanges/*/*") { try $0.deleteExchange() },
        routes("GET", paths: "bindings bindings/*") {
            try $0.listBindings()
        },
        routes("GET", paths: "queues/*/*/bindings") { try $0.listBindings(to: .queue(try $0.queue().name)) },
        routes("GET", paths: "exchanges/*/*/bindings/destination") {
            try $0.listBindings(to: .exchange(try $0.exchangeName()))
        },
        routes("GET", paths: "exchanges/*/*/bindings/source") { try $0.listOutgoingBindings() },
        routes("GET", paths: "bindings/*/e/*/*/*") {
            try $0.listBindingsBetweenEndpoints()
        },
        routes("POST", paths: "bindings/*/e/*/*/*") { try $0.bind() },
        routes("GET", paths: "bindings/*/e/*/*/*/*") { $0.respond(try $0.virtualHost().object($0.binding())) },
        routes("DELETE", paths: "bindings/*/e/*/*/*/*") { try $0.unbind() },
    ]

    private static let clients: [[ApiRoute]] = [
        routes("GET", paths: "connections vhosts/*/connections") { try $0.listClients(.connections) },
        routes("GET", paths: "channels vhosts/*/channels") { try $0.listClients(.channels) },
        routes("GET", paths: "connections/username/*") { $0.listClients(.connections, by: "user") },
        routes("GET", paths: "connections/*/channels") { $0.listClients(.channels, by: "name") },
        routes("GET", paths: "connections/*") { $0.showConnection() },
        routes("GET", paths: "channels/*") { $0.showChannel() },
        routes("GET", paths: "consumers consumers/*") { try $0.listConsumers() },
        routes("DELETE", paths: "connections/username/*") { try $0.closeConnections(by: "user") },
        routes("DELETE", paths: "connections/*") { try $0.closeConnections(by: "name") },
    ]

    private static let access: [[ApiRoute]] = [
        routes("GET", paths: "whoami") {
            $0.respond(["name": .text($0.caller.name), "tags": .array($0.caller.tags.map { .text($0) })])
        },
        routes("GET", paths: "vhosts vhosts/*") { try $0.listVirtualHosts() },
        routes("PUT", paths: "vhosts/*", role: .administrator) { try $0.putVirtualHost() },
        routes("DELETE", paths: "vhosts/*", role: .administrator) { try $0.deleteVirtualHost() },
        routes("GET", paths: "users users/*", role: .administrator) { try $0.listUsers() },
        routes("PUT", paths: "users/*", role: .administrator) { try $0.putUser() },
        routes("POST", paths: "users/bulk-delete", role: .administrator) { try $0.deleteUsers() },
        routes("DELETE", paths: "users/*", role: .administrator) { try $0.deleteUser() },
        routes("GET", paths: "users/*/permissions", role: .administrator) {
            $0.list(.rights, ofUser: $0.pathParameters[0])
        },
        routes("GET", paths: "users/*/topic-permissions", role: .administrator) {
            $0.list(.topicRights, ofUser: $0.pathParameters[0])
        },
        routes("GET", paths: "permissions vhosts/*/permissions", role: .administrator) { try $0.list(.rights) },
        routes("GET", paths: "topic-permissions vhosts/*/topic-permissions topic-permissions/*/*", role: .administrator)
        {
            try $0.list(.topicRights)
        },
        routes("GET", paths: "permissions/*/*", role: .administrator) { try $0.show(.rights) },
        routes("PUT", paths: "permissions/*/*", role: .administrator) { try $0.put(.rights) },
        routes("PUT", paths: "topic-permissions/*/*", role: .administrator) { try $0.put(.topicRights) },
        routes("DELETE", paths: "permissions/*/*", role: .administrator) { try $0.delete(.rights) },
        routes("DELETE", paths: "topic-permissions/*/* topic-permissions/*/*/*", role: .administrator) {
            try $0.delete(.topicRights)
        },
        routes("GET", paths: "policies policies/*") { try $0.list(.policy) },
        routes("GET", paths: "policies/*/*") { try $0.show(.policy) },
        routes("PUT", paths: "policies/*/*", role: .policymaker) { try $0.put(.policy) },
        routes("DELETE", paths: "policies/*/*", role: .policymaker) { try $0.delete(.policy) },
        routes("GET", paths: "operator-policies operator-policies/*") { try $0.list(.operatorPolicy) },
        routes("GET", paths: "operator-policies/*/*") { try $0.show(.operatorPolicy) },
        routes("PUT", paths: "operator-policies/*/*", role: .administrator) { try $0.put(.operatorPolicy) },
        routes("DELETE", paths: "operator-policies/*/*", role: .administrator) { try $0.delete(.operatorPolicy) },
    ]

    /// Unsupported features. Exporters request these lists, so they are returned empty. Writes fail with status 400.
    private static let unsupported: [[ApiRoute]] = [
        routes(
            "GET",
            paths:
                """
                parameters parameters/* parameters/*/* global-parameters vhost-limits vhost-limits/* user-limits \
                user-limits/* shovels shovels/* federation-links federation-links/* \
                deprecated-features deprecated-features/used
                """
        ) { $0.respond(rows: []) },
        routes("PUT", paths: "parameters/*/*/* global-parameters/*") { _ in
            throw ManagementError.badRequest(DefinitionsImport.parametersUnsupportedMessage)
        },
        routes("PUT", paths: "vhost-limits/*/* user-limits/*/*") { _ in
            throw ManagementError.badRequest(DefinitionsImport.limitsUnsupportedMessage)
        },
    ]
}
