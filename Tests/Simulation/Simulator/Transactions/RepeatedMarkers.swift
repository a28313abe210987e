// Resends markers of finished transactions, as a partitioned coordinator would. The producer or coordinator epoch
// identifies them as stale, so they must not affect the producer's next transaction.
//
// In protocol version 1, a producer's transactions share one epoch. A marker is then detectably stale only if a later
// coordinator has since ended a transaction in that partition.

import Basics
import Environment
import KafkaProtocol

final class RepeatedMarkers {
    struct Marker {
        var partition: TopicPartition
        var producerId: Int64
        var epoch: Int16
        var isCommitted: Bool
        var version: Int16
        /// The coordinator that has decided the end.
        var coordinatorEpoch: LeaderEpoch
        /// The epoch of the coordinator that completed the transaction.
        var confirmedBy: LeaderEpoch
    }

    private struct ProducerPartition: Hashable {
        var producerId: Int64
        var partition: TopicPartition
    }

    /// The first WriteTxnMarkers version that carries the transaction version.
    private static let requestVersion: Int16 = 2
    private static let maxRemembered = 20

    private let connections: VersionedConnections
    private let chance: RandomStream
    private var last: [ProducerPartition: Marker] = [:]
    /// Markers that must be refused, or end nothing. The newest is last.
    private var late: [Marker] = []

    init(_ connections: VersionedConnections, chance: RandomStream) {
        self.connections = connections
        self.chance = chance
    }

    /// A transaction has ended with `markers`.
    func add(_ markers: [Marker]) {
        for marker in markers {
            let place = ProducerPartition(producerId: marker.producerId, partition: marker.partition)
            let before = last.updateValue(marker, forKey: place)
            if marker.version >= 2 || marker.coordinatorEpoch < marker.confirmedBy {
                late.append(marker)
            } else if let before, before.coordinatorEpoch < marker.confirmedBy {
                late.append(before)
            }
        }
        late.removeFirst(max(0, late.count - RepeatedMarkers.maxRemembered))
    }

    /// Sends one of the last markers again. To be called inside the loop.
    func sendOne(_ leader: (TopicPartition) -> String?) {
        guard !late.isEmpty else { return }
        let marker = late[chance.number(in: 0...late.count - 1)]
        guard let leader = leader(marker.partition) else { return }
        let request = WriteTxnMarkersRequest {
            $0.markers = [
                WriteTxnMarkersRequest.WritableTxnMarker {
                    $0.producerId = marker.producerId
                    $0.producerEpoch = marker.epoch
                    $0.transactionResult = marker.isCommitted
                    $0.coordinatorEpoch = marker.coordinatorEpoch.rawValue
                    $0.transactionVersion = Int8(clamping: marker.version)
                    $0.topics = [
                        WriteTxnMarkersRequest.WritableTxnMarkerTopic {
                            $0.name = marker.partition.topic
                            $0.partitionIndexes = [marker.partition.partition]
                        }
                    ]
                }
            ]
        }
        connections.send(request, version: RepeatedMarkers.requestVersion, at: SocketAddress(host: leader, port: 9092))
    }
}
