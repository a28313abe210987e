// GetTelemetrySubscriptions and PushTelemetry (KIP-714): clients ask which metrics they shall push, and push them.
// `TelemetryTable` decides.

import Authorization
import Basics
import Bytes
import Configuration
import Environment
import Metadata
import Records
import Replicas
import Serving
import Synchronization
import Telemetry
import WireProtocol

enum ClientMetricsHandler {
    static func subscribe(_ request: GetTelemetrySubscriptionsRequest, _ call: Call) {
        var random = RandomSourceGenerator(call.shard.node.environment.random)
        let instance = request.clientInstanceId == .zero ? Uuid.random(using: &random) : request.clientInstanceId
        let (client, image, bytesMax) = (client(instance, call), call.shard.view.image, bytesMax(call))
        let now = call.loop.now
        call.answer(call.shard.server.telemetry.withLock { $0.subscribe(client, image, bytesMax: bytesMax, at: now) })
    }

    static func push(_ request: PushTelemetryRequest, _ call: Call) {
        let (client, image, bytesMax) = (client(request.clientInstanceId, call), call.shard.view.image, bytesMax(call))
        let (server, now) = (call.shard.server, call.loop.now)
        let code = server.telemetry.withLock { $0.admit(request, of: client, image, bytesMax: bytesMax, at: now) }
        guard !code.isError, !request.metrics.isEmpty, let compression = CompressionType(rawValue: Int(request.compressionType))
        else { return call.answer(PushTelemetryResponse { $0.errorCode = code }) }
        _ = call.atEndOfConnection("telemetry \(client.instance)") { server.telemetry.withLock { $0.remove(client.instance) } }
        let (time, metrics) = (call.shard.node.wallClock, request.metrics)
        call.runOnPool({ () -> ErrorCode in
            // The frame of the request may hold more than the metrics.
            let push = TelemetryTable.Push(time: time, compression: compression, bytes: ByteSlice(metrics.array))
            let code = push.rejection(unpackedMax: Int(bytesMax))
            if !code.isError { server.telemetry.withLock { $0.store(push, of: client.instance) } }
            return code
        }) { code in call.answer(PushTelemetryResponse { $0.errorCode = code }) }
    }

    private static func client(_ instance: Uuid, _ call: Call) -> TelemetryClient {
        TelemetryClient(instance, call.software, call.context.origin.remoteAddress)
    }

    private static func bytesMax(_ call: Call) -> Int32 {
        Int32(clamping: call.shard.node.configuration.int("telemetry.max.bytes"))
    }
}

/// The clients that push metrics to this node; for the name of one, its last values. The entries are:
///
/// `client.<instance>`: client id, software, version, address, milliseconds between two pushes, and the time of the last one in
/// milliseconds since 1970 (empty if there was none)
///
/// `value.<number>`: name, labels and value of a metric
enum ClientMetricsExplanation {
    static func explain(_ names: [String], _ call: Call, _ completion: @escaping ([Explanations.Result]) -> Void) {
        let listed = call.shard.server.telemetry.withLock(\.clients)
        let unpackedMax = call.shard.node.configuration.int("telemetry.max.bytes")
        call.runOnPool({ names.map { explanation(of: $0, listed, unpackedMax) } }, then: completion)
    }

    private static func explanation(of name: String, _ listed: [TelemetryTable.Listed], _ unpackedMax: Int) -> Explanations.Result {
        let chosen = name.isEmpty ? listed : listed.filter { $0.client.instance.description == name }
        var entries = chosen.map { item in
            let (client, push) = (item.client, item.push)
            let parts = [
                client.software.clientId, client.software.name, client.software.version, "\(client.address)",
                "\(item.interval.wholeMilliseconds)", push.map { "\($0.time.milliseconds)" } ?? "",
            ]
            return (name: "client.\(client.instance)", value: Explanations.joined(parts))
        }
        if !name.isEmpty, let metrics = try? chosen.first?.push?.metrics(unpackedMax: unpackedMax) {
            entries += metrics.enumerated().map { number, metric in
                (name: "value.\(number)", value: Explanations.joined([metric.name, metric.labels, "\(metric.value)"]))
            }
        }
        return Explanations.result(DescribeConfigsRequest.clientMetricsType, name, entries)
    }
}
