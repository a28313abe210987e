// Leader hints in Produce, Fetch, ShareFetch and ShareAcknowledge responses (KIP-951). They let a client with stale
// metadata find the current leader without another request.

package protocol CurrentLeader: WireStruct {
    var leaderId: Int32 { get set }
    var leaderEpoch: Int32 { get set }
}

extension ProduceResponse.LeaderIdAndEpoch: CurrentLeader {}
extension FetchResponse.LeaderIdAndEpoch: CurrentLeader {}
extension ShareFetchResponse.LeaderIdAndEpoch: CurrentLeader {}
extension ShareAcknowledgeResponse.LeaderIdAndEpoch: CurrentLeader {}

/// The current leader's advertised endpoint.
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
