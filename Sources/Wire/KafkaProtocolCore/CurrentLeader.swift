// The present leader of a partition in the responses to Produce and Fetch (KIP-951): a client whose metadata are old
// learns of it without another request. The responses to ShareFetch and ShareAcknowledge have the same fields.

package protocol CurrentLeader: WireStruct {
    var leaderId: Int32 { get set }
    var leaderEpoch: Int32 { get set }
}

extension ProduceResponse.LeaderIdAndEpoch: CurrentLeader {}
extension FetchResponse.LeaderIdAndEpoch: CurrentLeader {}
extension ShareFetchResponse.LeaderIdAndEpoch: CurrentLeader {}
extension ShareAcknowledgeResponse.LeaderIdAndEpoch: CurrentLeader {}

/// Where clients reach the leader.
package protocol CurrentLeaderEndpoint: WireStruct {
    var nodeId: Int32 { get set }
    var host: String { get set }
    var port: Int32 { get set }
    var rack: String? { get set }
}

extension ProduceResponse.NodeEndpoint: CurrentLeaderEndpoint {}
extension FetchResponse.NodeEndpoint: CurrentLeaderEndpoint {}
extension ShareFetchResponse.NodeEndpoint: CurrentLeaderEndpoint {}
extension ShareAcknowledgeResponse.NodeEndpoint: CurrentLeaderEndpoint {}
