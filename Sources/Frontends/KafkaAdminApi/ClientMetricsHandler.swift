// GetTelemetrySubscriptions and PushTelemetry (KIP-714): clients ask which metrics they shall push, and push them.
// `TelemetryTable` decides.

import Authorization
import Basics
import Bytes
import ClientTelemetry
import Configuration
import Environment
import KafkaApi
import KafkaProtocol
import MetadataService
import Records
import ReplicaManagement
import Synchronization

enum ClientMetricsHandler {
    static func subscribe(_ request: GetTelemetrySubscriptionsRequest, call: Call) {
        var random = RandomSourceGenerator(call.shard.node.environment.random)
        let instance = request.clientInstanceId == .zero ? Uuid.random(using: &random) : request.clientInstanceId
        let client = client(instance, call: call)
        let image = call.shard.view.image
        let maxBytes = maxBytes(call)
        let now = call.loop.now
        call.respond(
            call.shard.server.telemetry.withLock { $0.subscribe(client, image: image, maxBytes: maxBytes, at: now) })
    }

    static func push(_ request: PushTelemetryRequest, call: Call) {
        let client = client(request.clientInstanceId, call: call)
        let image = call.shard.view.image
        let maxBytes = maxBytes(call)
        let server = call.shard.server
        let now = call.loop.now
        let code = server.telemetry.withLock {
            $0.admit(request, of: client, image: image, maxBytes: maxBytes, at: now)
        }
        guard !code.isError, !request.metrics.isEmpty,
            let compression = CompressionType(rawValue: Int(request.compressionType))
        else { return call.respond(PushTelemetryResponse { $0.errorCode = code }) }
        _ = call.onConnectionClose("telemetry \(client.instance)") {
            server.telemetry.withLock { $0.remove(client.instance) }
        }
        let time = call.shard.node.wallClock
        let metrics = request.metrics
        call.runOnPool({ () -> ErrorCode in
            // The frame of the request may hold more than the metrics.
            let push = TelemetryTable.Push(time: time, compression: compression, bytes: ByteSlice(metrics.array))
            let code = push.rejection(maxDecompressedBytes: Int(maxBytes))
            if !code.isError { server.telemetry.withLock { $0.store(push, of: client.instance) } }
            return code
        }) { code in call.respond(PushTelemetryResponse { $0.errorCode = code }) }
    }

    private static func client(_ instance: Uuid, call: Call) -> TelemetryClient {
        TelemetryClient(instance, software: call.software, address: call.context.origin.remoteAddress)
    }

    private static func maxBytes(_ call: Call) -> Int32 {
        Int32(clamping: call.shard.node.configuration[BrokerKeys.telemetryMaxBytes])
    }
}

/// The clients that push metrics to this node; for the name of one, its last values. The entries are:
///
/// `client.<instance>`: client id, software, version, address, milliseconds between two pushes, and the time of the
/// last one in milliseconds since 1970 (empty if there was none)
///
/// `value.<number>`: name, labels and value of a metric
enum ClientMetricsExplanation {
    static func explain(_ names: [String], call: Call, completion: @escaping ([DiagnosticQueries.Result]) -> Void) {
        let listed = call.shard.server.telemetry.withLock(\.clients)
        let maxUnpacked = call.shard.node.configuration[BrokerKeys.telemetryMaxBytes]
        call.runOnPool(
            { names.map { explanation(of: $0, listed: listed, maxUnpacked: maxUnpacked) } }, completion: completion)
    }

    private static func explanation(of name: String, listed: [TelemetryTable.Listed], maxUnpacked: Int)
        -> DiagnosticQueries.Result
    {
        let chosen = name.isEmpty ? listed : listed.filter { $0.client.instance.description == name }
        var entries = chosen.map { item in
            let client = item.client
            let push = item.push
            let parts = [
                client.software.clientId, client.software.name, client.software.version, "\(client.address)",
                "\(item.interval.wholeMilliseconds)", push.map { "\($0.time.milliseconds)" } ?? "",
            ]
            return (name: "client.\(client.instance)", value: DiagnosticRpc.row(parts))
        }
        if !name.isEmpty, let metrics = try? chosen.first?.push?.metrics(maxDecompressedBytes: maxUnpacked) {
            entries += metrics.enumerated().map { number, metric in
                (
                    name: "value.\(number)",
                    value: DiagnosticRpc.row([metric.name, metric.labels, "\(metric.value)"])
                )
            }
        }
        return DiagnosticRpc.clientMetrics.result(name: name, entries: entries)
    }
}
