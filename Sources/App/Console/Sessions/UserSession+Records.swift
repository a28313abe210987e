// Produces single records on behalf of a console user.

import Basics
import ClientCore
import KafkaConnection
import Records

extension UserSession {
    /// Produces a record and returns its partition and offset once all in-sync replicas have it.
    func send(_ record: ProducerRecord, to topic: String) throws(ClientError) -> Delivery {
        var settings = ProducerSettings()
        settings.linger = .zero
        settings.deliveryTimeout = .seconds(10)
        return try perform { [settings] admin, done in
            let producer = Producer(admin.client, settings: settings)
            // Keep the producer alive until the send completes.
            producer.send(record, to: topic) { result in withExtendedLifetime(producer) { done(result) } }
        }
    }
}
