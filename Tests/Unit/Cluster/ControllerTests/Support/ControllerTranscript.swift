// A controller whose requests, records and responses are written to a transcript. The topic `t` has one partition.

import Basics
import ClusterImage
import Controller
import KafkaProtocol
import TestKit

struct ControllerTranscript {
    private(set) var text: Transcript
    private(set) var cluster: ReplicatedCluster

    init(_ title: String, brokers: Int, replicas: [Int32], _ settings: [String: String] = [:]) throws {
        text = Transcript(title)
        cluster = try ReplicatedCluster(brokers: brokers)
        let suffix = settings.sorted { $0.key < $1.key }.map { ", \($0.key)=\($0.value)" }.joined()
        try step("brokers 1 to \(brokers); CreateTopics t with replicas \(list(replicas))\(suffix)") { cluster in
            try cluster.create([replicas], settings)
            return nil
        }
    }

    /// Runs a request and logs its records, its response and the resulting partition state.
    private mutating func step(_ request: String, _ body: (inout ReplicatedCluster) throws -> String?) throws {
        text.step(request)
        let count = cluster.records.count
        let response = try body(&cluster)
        for record in cluster.records[count...] {
            if let summary = record.record.summary { text.output(summary) }
        }
        if let response { text.output("response: \(response)") }
        text.input(try cluster.partition().summary)
    }

    mutating func reassign(to replicas: [Int32]) throws {
        try step("AlterPartitionReassignments t-0 to \(list(replicas))") { "\($0.reassign(replicas))" }
    }

    /// Sends an AlterPartition request with a new ISR from the leader.
    mutating func alterIsr(_ inSync: [Int32]) throws {
        let leader = try cluster.partition().leader
        try step("broker \(leader): AlterPartition t-0, ISR \(list(inSync))") { "\(try $0.alterIsr(inSync).errorCode)" }
    }

    mutating func electPreferred() throws {
        try step("ElectLeaders t-0, preferred") { "\($0.elect(0))" }
    }

    mutating func expireSession(of broker: Int32) throws {
        try step("broker \(broker): session timeout") { cluster in
            cluster.commit(cluster.controller.fenceWithoutShutdown(NodeId(broker)))
            return nil
        }
    }

    mutating func register(_ broker: Int32) throws {
        try step("broker \(broker): BrokerRegistration after a clean shutdown") { cluster in
            cluster.start(broker, unfenced: false)
            return nil
        }
    }

    /// Sends a heartbeat from a broker that has applied all metadata. `othersCaughtUp` indicates whether all other
    /// brokers have applied its leadership handover.
    mutating func heartbeat(_ broker: Int32, wantsShutdown: Bool = false, othersCaughtUp: Bool = false) throws {
        let others =
            wantsShutdown
            ? ", wants to shut down; the others have \(othersCaughtUp ? "" : "not ")seen the new leaders" : ""
        try step("broker \(broker): BrokerHeartbeat\(others)") { cluster in
            let request = BrokerHeartbeatRequest {
                $0.brokerId = broker
                $0.brokerEpoch = cluster.controller.image.brokers[NodeId(broker)]?.epoch ?? -1
                $0.currentMetadataOffset = cluster.controller.image.endOffset.rawValue - 1
                $0.wantShutDown = wantsShutdown
            }
            let decision = cluster.controller.processHeartbeat(request, mayShutDown: othersCaughtUp)
            cluster.commit(decision.records)
            let reply = decision.response
            return "\(reply.isFenced ? "fenced" : "not fenced")\(reply.shouldShutDown ? ", shut down" : "")"
        }
    }
}

private func list(_ ids: [Int32]) -> String { ids.isEmpty ? "none" : ids.map { "\($0)" }.joined(separator: ", ") }

extension PartitionImage {
    fileprivate var summary: String {
        var parts = [
            "t-0: leader \(leader == .none ? "none" : "\(leader)"), leader epoch \(leaderEpoch), partition epoch \(partitionEpoch)",
            "replicas \(list(replicas.map(\.rawValue)))", "ISR \(list(inSync.map(\.rawValue)))",
        ]
        if !eligibleLeaders.isEmpty { parts.append("ELR \(list(eligibleLeaders.map(\.rawValue)))") }
        if isRecovering { parts.append("recovering") }
        return parts.joined(separator: "; ")
    }
}

extension MetadataRecord {
    /// The record's type and the fields that it sets, or nil if the record is irrelevant to the scenarios.
    fileprivate var summary: String? {
        switch self {
        case .registerBroker(let record): "RegisterBroker \(record.brokerId)\(record.fenced ? ", fenced" : "")"
        case .brokerRegistrationChange(let record):
            "BrokerRegistrationChange \(record.brokerId)"
                + (record.fenced == 0 ? "" : record.fenced > 0 ? ", fenced" : ", unfenced")
                + (record.inControlledShutdown > 0 ? ", in controlled shutdown" : "")
        case .partitionChange(let record): record.summary
        default: nil
        }
    }
}

extension PartitionChangeRecord {
    fileprivate var summary: String {
        var parts = ["PartitionChange t-\(partitionId)"]
        if leader != PartitionImage.unchangedLeader { parts.append("leader \(leader < 0 ? "none" : "\(leader)")") }
        let lists = [
            ("replicas", replicas), ("ISR", isr), ("adding", addingReplicas), ("removing", removingReplicas),
            ("ELR", eligibleLeaderReplicas), ("last known leader", lastKnownElr),
        ]
        for (name, ids) in lists { if let ids { parts.append("\(name) \(list(ids))") } }
        if leaderRecoveryState >= 0 { parts.append(leaderRecoveryState == 0 ? "recovered" : "recovering") }
        return parts.joined(separator: "; ")
    }
}
