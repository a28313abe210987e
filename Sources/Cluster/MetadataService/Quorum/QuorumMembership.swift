// Keeps a controller's own entry among the voters up to date, if the log names them (KIP-853). A voter whose listener
// has changed sends the new endpoint to the leader. A controller that is no voter joins the quorum if
// `controller.quorum.auto.join.enable` is set. If it has lost its metadata directory, it first removes the voter with
// its old directory id.
//
// Owner: the controller's loop. One request is in flight at a time, and a rejected one is tried again later.

import Basics
import Configuration
import Environment
import KafkaProtocol
import Raft

package final class QuorumMembership {
    private static let retryDelay: Duration = .seconds(2)

    private let driver: MetadataDriver
    private let controllerClient: ControllerClient
    private let loop: any EventLoop
    private var isRequestInFlight = false
    /// The leader has an older release, which responds only when the change is committed.
    private var waitsForCommit = false

    package init(driver: MetadataDriver, controllerClient: ControllerClient) {
        self.driver = driver
        self.controllerClient = controllerClient
        loop = driver.loop
    }

    /// Sends the request that the present voters ask for, if any. Call it when the leader or the log has changed.
    package func updateVoterSet() {
        let quorum = driver.quorum
        let own = driver.senderInfo.endpoints
        guard !isRequestInFlight, !driver.isClosed, driver.node.isController, !own.isEmpty, quorum.leader != nil else {
            return
        }
        if quorum.isVoter {
            guard quorum.voters.isDynamic, !driver.isActive, quorum.voters.moved(quorum.local, to: own) != quorum.voters
            else { return }
            send(update(own))
        } else if driver.node[BrokerKeys.controllerQuorumAutoJoinEnable], quorum.voters.isDynamic {
            if let former = quorum.voters[quorum.local.id] {
                send(removal(of: former.key))
            } else {
                send(addition(own))
            }
        }
    }

    private func send(_ request: some ControllerRequest) {
        isRequestInFlight = true
        controllerClient.send(request, deadline: loop.now + .seconds(10)) { result in
            if case .failure(.unsupported) = result { self.waitsForCommit = true }
            // The voters in the log show whether the change has succeeded.
            _ = self.loop.schedule(at: self.loop.now + QuorumMembership.retryDelay) {
                self.isRequestInFlight = false
                self.updateVoterSet()
            }
        }
    }

    private func update(_ endpoints: [Voter.Endpoint]) -> UpdateRaftVoterRequest {
        let key = driver.quorum.local
        let epoch = driver.epoch
        return UpdateRaftVoterRequest {
            $0.clusterId = driver.senderInfo.clusterId
            $0.currentLeaderEpoch = epoch.rawValue
            $0.voterId = key.id.rawValue
            $0.voterDirectoryId = key.directory
            $0.kRaftVersionFeature.maxSupportedVersion = 1
            $0.listeners = endpoints.map { UpdateRaftVoterRequest.Listener($0) }
        }
    }

    private func addition(_ endpoints: [Voter.Endpoint]) -> AddRaftVoterRequest {
        let key = driver.quorum.local
        return AddRaftVoterRequest {
            $0.clusterId = driver.senderInfo.clusterId
            $0.timeoutMs = 10_000
            // The commit may need fetches of this very replica.
            $0.ackWhenCommitted = waitsForCommit
            $0.voterId = key.id.rawValue
            $0.voterDirectoryId = key.directory
            $0.listeners = endpoints.map { AddRaftVoterRequest.Listener($0) }
        }
    }

    private func removal(of key: ReplicaKey) -> RemoveRaftVoterRequest {
        RemoveRaftVoterRequest {
            $0.clusterId = driver.senderInfo.clusterId
            $0.voterId = key.id.rawValue
            $0.voterDirectoryId = key.directory
        }
    }
}
