// The permissions required by the transaction APIs.

import Acl
import Basics
import Bytes
import KafkaProtocol

extension ApiPermissions {
    private static func topics(_ names: TestResourceNames) -> [AddPartitionsToTxnRequest.AddPartitionsToTxnTopic] {
        [
            AddPartitionsToTxnRequest.AddPartitionsToTxnTopic {
                $0.name = names.topic
                $0.partitions = [0]
            }
        ]
    }

    static let transactions = [
        ApiPermissions(version: 3, needs: { [[.id(.write, $0), .topic(.write, $0)]] }) { names in
            AddPartitionsToTxnRequest {
                $0.v3AndBelowTransactionalId = names.id
                $0.v3AndBelowTopics = topics(names)
            }
        },
        // Only brokers send version 4 and later.
        ApiPermissions(needs: { _ in [[.cluster(.clusterAction)]] }) { names in
            AddPartitionsToTxnRequest {
                $0.transactions = [
                    AddPartitionsToTxnRequest.AddPartitionsToTxnTransaction {
                        $0.transactionalId = names.id
                        $0.verifyOnly = true
                        $0.topics = topics(names)
                    }
                ]
            }
        },
        ApiPermissions(needs: { [[.id(.write, $0), .group(.read, $0)]] }) { names in
            AddOffsetsToTxnRequest {
                $0.transactionalId = names.id
                $0.groupId = names.group
            }
        },
        ApiPermissions(needs: { [[.id(.write, $0)]] }) { names in EndTxnRequest { $0.transactionalId = names.id } },
        ApiPermissions(version: 5, needs: { [[.id(.write, $0), .group(.read, $0), .topic(.read, $0)]] }) { names in
            TxnOffsetCommitRequest {
                $0.transactionalId = names.id
                $0.groupId = names.group
                $0.topics = [
                    TxnOffsetCommitRequest.TxnOffsetCommitRequestTopic {
                        $0.name = names.topic
                        $0.partitions = [
                            TxnOffsetCommitRequest.TxnOffsetCommitRequestPartition { $0.committedOffset = 1 }
                        ]
                    }
                ]
            }
        },
        ApiPermissions(needs: { _ in [[.cluster(.clusterAction)], [.cluster(.alter)]] }, allowedNames: .nonexistent) {
            names in
            WriteTxnMarkersRequest {
                $0.markers = [
                    WriteTxnMarkersRequest.WritableTxnMarker {
                        $0.producerId = 77
                        $0.topics = [
                            WriteTxnMarkersRequest.WritableTxnMarkerTopic {
                                $0.name = names.topic
                                $0.partitionIndexes = [0]
                            }
                        ]
                    }
                ]
            }
        },
        ApiPermissions(needs: { [[.id(.describe, $0)]] }) { names in
            DescribeTransactionsRequest { $0.transactionalIds = [names.id] }
        },
        ApiPermissions(needs: { [[.id(.describe, $0)]] }, denial: .omission(hides: TestResourceNames.known.id)) { _ in
            ListTransactionsRequest()
        },
    ]
}
