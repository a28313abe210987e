// Writing single records.

import Basics
import Channel
import Client
import Records

extension Person {
    /// Writes a record, and returns where it lies when all in-sync replicas have it.
    func send(_ record: ProducerRecord, to topic: String) throws(ClientError) -> Delivery {
        var settings = ProducerSettings()
        settings.linger = .zero
        settings.deliveryTimeout = .seconds(10)
        return try ask { [settings] admin, done in
            let producer = Producer(admin.client, settings)
            // The producer lives until its only record has a result.
            producer.send(record, to: topic) { result in withExtendedLifetime(producer) { done(result) } }
        }
    }
}
