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
        let shown = settings.sorted { $0.key < $1.key }.map { ", \($0.key)=\($0.value)" }.joined()
        try step("brokers 1 to \(brokers); CreateTopics t with replicas \(list(replicas))\(shown)") { cluster in
            try cluster.create([replicas], settings)
            return nil
        }
    }

    /// Makes a request, and writes down its records, its response, and the partition.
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

    /// The leader asks for another ISR.
    mutating func alter(_ inSync: [Int32]) throws {
        let leader = try cluster.partition().leader
        try step("broker \(leader): AlterPartition t-0, ISR \(list(inSync))") { "\(try $0.alter(inSync).errorCode)" }
    }

    mutating func electPreferred() throws {
        try step("ElectLeaders t-0, preferred") { "\($0.elect(0))" }
    }

    mutating func endSession(of broker: Int32) throws {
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

    /// A heartbeat of a broker that has seen all metadata. `othersHaveSeen`: so have all others, as far as its leaders
    /// have moved.
    mutating func heartbeat(_ broker: Int32, wantsShutdown: Bool = false, othersHaveSeen: Bool = false) throws {
        let others =
            wantsShutdown
            ? ", wants to shut down; the others have \(othersHaveSeen ? "" : "not ")seen the new leaders" : ""
        try step("broker \(broker): BrokerHeartbeat\(others)") { cluster in
            let request = BrokerHeartbeatRequest {
                $0.brokerId = broker
                $0.brokerEpoch = cluster.controller.image.brokers[NodeId(broker)]?.epoch ?? -1
                $0.currentMetadataOffset = cluster.controller.image.endOffset.rawValue - 1
                $0.wantShutDown = wantsShutdown
            }
            let decision = cluster.controller.processHeartbeat(request, mayShutDown: othersHaveSeen)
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
    /// The record with the fields that it sets; nil for those that the scenarios are not about.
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
