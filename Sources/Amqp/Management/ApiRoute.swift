// The routes of the management API. A star stands for a name; of two routes that match, the first counts.

import Basics
import Environment

struct ApiRoute: Sendable {
    let method: String
    let parts: [String]
    let role: ApiUser.Role
    let handle: @Sendable (ApiCall) throws -> Void

    func matches(_ path: [[UInt8]]) -> Bool {
        parts.count == path.count && zip(parts, path).allSatisfy { $0 == "*" || $0.utf8.elementsEqual($1) }
    }

    /// `paths` has blanks between them.
    private static func routes(
        _ method: String, _ paths: String, _ role: ApiUser.Role = .management,
        _ handle: @escaping @Sendable (ApiCall) throws -> Void
    ) -> [ApiRoute] {
        paths.split(separator: " ").map {
            ApiRoute(method: method, parts: $0.split(separator: "/").map(String.init), role: role, handle: handle)
        }
    }

    static let all = Array([cluster, queues, routing, clients, access, absent].joined().joined())

    private static let cluster: [[ApiRoute]] = [
        routes("GET", "overview") { $0.showOverview() },
        routes("GET", "cluster-name") { $0.respond(["name": $0.clusterName]) },
        routes("GET", "nodes nodes/*", .monitoring) { $0.listNodes() },
        routes("GET", "health/checks/alarms") { $0.checkAlarms(of: nil) },
        routes("GET", "health/checks/local-alarms") { $0.checkAlarms(of: [$0.host.nodeId]) },
        routes(
            "GET", "health/checks/virtual-hosts health/checks/is-in-service health/checks/ready-to-serve-clients healthchecks/node"
        ) {
            $0.checkService()
        },
        routes("GET", "aliveness-test/*") {
            _ = try $0.virtualHost()
            $0.checkService()
        },
        routes("GET", "health/checks/port-listener/*") { $0.checkListener("port") },
        routes("GET", "health/checks/protocol-listener/*") { $0.checkListener("protocol") },
        routes("GET", "definitions definitions/*", .administrator) { try $0.export() },
        routes("POST", "definitions definitions/*", .administrator) { try Import($0).start() },
    ]

    private static let queues: [[ApiRoute]] = [
        routes("GET", "queues queues/detailed queues/*") { try $0.listQueues() },
        routes("GET", "queues/*/*") { try $0.showQueue(until: $0.host.loop.now + .seconds(2)) },
        routes("PUT", "queues/*/*") { try $0.declareQueue() },
        routes("DELETE", "queues/*/*") { try $0.deleteQueue() },
        routes("DELETE", "queues/*/*/contents") { try $0.perform(.purge(try $0.queue().name), then: .init(status: 204)) },
        routes("POST", "queues/*/*/get") { try $0.getMessages() },
        routes("POST", "queues/*/*/move") { try $0.moveMessages() },
        routes("POST", "exchanges/*/*/publish") { try $0.publish() },
    ]

    private static let routing: [[ApiRoute]] = [
        routes("GET", "exchanges exchanges/*") { $0.respond(rows: try $0.virtualHosts().flatMap(\.exchangeObjects)) },
        routes("GET", "exchanges/*/*") { try $0.showExchange() },
        routes("PUT", "exchanges/*/*") { try $0.declareExchange() },
        routes("DELETE", "exchanges/*/*") { try $0.deleteExchange() },
        routes("GET", "bindings bindings/*") {
            $0.respond(rows: try $0.virtualHosts().flatMap { host in host.allBindings.map(host.object) })
        },
        routes("GET", "queues/*/*/bindings") { try $0.listBindings(to: .queue(try $0.queue().name)) },
        routes("GET", "exchanges/*/*/bindings/destination") { try $0.listBindings(to: .exchange(try $0.exchangeName())) },
        routes("GET", "exchanges/*/*/bindings/source") { try $0.listOutgoingBindings() },
        routes("GET", "bindings/*/e/*/*/*") { $0.respond(rows: try $0.bindingsBetweenEnds().map(try $0.virtualHost().object)) },
        routes("POST", "bindings/*/e/*/*/*") { try $0.bind() },
        routes("GET", "bindings/*/e/*/*/*/*") { $0.respond(try $0.virtualHost().object($0.binding())) },
        routes("DELETE", "bindings/*/e/*/*/*/*") { try $0.unbind() },
    ]

    private static let clients: [[ApiRoute]] = [
        routes("GET", "connections vhosts/*/connections") { try $0.listClients("connections") },
        routes("GET", "channels vhosts/*/channels") { try $0.listClients("channels") },
        routes("GET", "connections/username/*") { $0.listClients("connections", by: "user") },
        routes("GET", "connections/*/channels") { $0.listClients("channels", by: "name") },
        routes("GET", "connections/*") { $0.showConnection() },
        routes("GET", "channels/*") { $0.showChannel() },
        routes("GET", "consumers consumers/*") { try $0.listConsumers() },
        routes("DELETE", "connections/username/*") { try $0.closeConnections(by: "user") },
        routes("DELETE", "connections/*") { try $0.closeConnections(by: "name") },
    ]

    private static let access: [[ApiRoute]] = [
        routes("GET", "whoami") { $0.respond(["name": .text($0.caller.name), "tags": .array($0.caller.tags.map { .text($0) })]) },
        routes("GET", "vhosts vhosts/*") { try $0.listHosts() },
        routes("PUT", "vhosts/*", .administrator) { try $0.putHost() },
        routes("DELETE", "vhosts/*", .administrator) { try $0.deleteHost() },
        routes("GET", "users users/*", .administrator) { try $0.listUsers() },
        routes("PUT", "users/*", .administrator) { try $0.putUser() },
        routes("DELETE", "users/*", .administrator) { try $0.deleteUser() },
        routes("GET", "users/*/permissions", .administrator) { $0.list(.rights, ofUser: $0.names[0]) },
        routes("GET", "users/*/topic-permissions", .administrator) { $0.list(.topicRights, ofUser: $0.names[0]) },
        routes("GET", "permissions vhosts/*/permissions", .administrator) { try $0.list(.rights) },
        routes("GET", "topic-permissions vhosts/*/topic-permissions topic-permissions/*/*", .administrator) {
            try $0.list(.topicRights)
        },
        routes("GET", "permissions/*/*", .administrator) { try $0.show(.rights) },
        routes("PUT", "permissions/*/*", .administrator) { try $0.put(.rights) },
        routes("PUT", "topic-permissions/*/*", .administrator) { try $0.put(.topicRights) },
        routes("DELETE", "permissions/*/*", .administrator) { try $0.delete(.rights) },
        routes("DELETE", "topic-permissions/*/* topic-permissions/*/*/*", .administrator) { try $0.delete(.topicRights) },
        routes("GET", "policies policies/*") { try $0.list(.policy) },
        routes("GET", "policies/*/*") { try $0.show(.policy) },
        routes("PUT", "policies/*/*", .policymaker) { try $0.put(.policy) },
        routes("DELETE", "policies/*/*", .policymaker) { try $0.delete(.policy) },
        routes("GET", "operator-policies operator-policies/*") { try $0.list(.operatorPolicy) },
        routes("GET", "operator-policies/*/*") { try $0.show(.operatorPolicy) },
        routes("PUT", "operator-policies/*/*", .administrator) { try $0.put(.operatorPolicy) },
        routes("DELETE", "operator-policies/*/*", .administrator) { try $0.delete(.operatorPolicy) },
    ]

    /// What Martlet has none of. Exporters ask for these lists.
    private static let absent: [[ApiRoute]] = [
        routes(
            "GET",
            "parameters parameters/* parameters/*/* global-parameters vhost-limits vhost-limits/* user-limits user-limits/* shovels shovels/*"
                + " federation-links federation-links/* feature-flags deprecated-features deprecated-features/used"
        ) { $0.respond(rows: []) },
        routes("PUT", "parameters/*/*/* global-parameters/*") { _ in throw ManagementProblem.invalid(Import.noParameters) },
        routes("PUT", "vhost-limits/*/* user-limits/*/*") { _ in throw ManagementProblem.invalid(Import.noLimits) },
    ]
}
