// Tests the request time quota (`request_percentage`).

import Basics
import Broker
import KafkaProtocol
import Testing

@Suite struct RequestQuotaTests {
    @Test func `inter-broker requests are exempt from the request quota`() throws {
        let settings = [
            "quota.window.num": "2", "quota.window.size.seconds": "1", "transaction.state.log.num.partitions": "1",
        ]
        try withBroker(settings) { broker in
            let peer = try Peer(port: broker.port)
            _ = try peer.initProducer("tx")
            let quota = AlterClientQuotasRequest {
                $0.entries = [
                    AlterClientQuotasRequest.EntryData {
                        $0.entity = [
                            AlterClientQuotasRequest.EntityData {
                                $0.entityType = "user"
                                $0.entityName = nil
                            }
                        ]
                        $0.ops = [
                            AlterClientQuotasRequest.OpData {
                                $0.key = "request_percentage"
                                $0.value = 0.000_001
                            }
                        ]
                    }
                ]
            }
            #expect(try peer.call(quota, version: 1).entries[0].errorCode == .none)
            func throttleTime<Request: RequestMessage>(_ request: Request, _ version: Int16) throws -> Int32 {
                try Peer(port: broker.port).call(request, version: version).throttleTimeMs
            }
            #expect(try throttleTime(MetadataRequest { $0.topics = [] }, 9) > 0)
            let verification = AddPartitionsToTxnRequest {
                $0.transactions = [
                    AddPartitionsToTxnRequest.AddPartitionsToTxnTransaction { $0.transactionalId = "tx" }
                ]
            }
            #expect(try throttleTime(verification, 4) == 0)
            #expect(try throttleTime(MetadataRequest { $0.topics = [] }, 9) > 0)
        }
    }
}
