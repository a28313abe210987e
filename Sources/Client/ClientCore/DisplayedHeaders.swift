// The headers that tools show to people and scripts, without the binary ones that brokers add.

import Bytes
package import Records

extension Record {
    package var displayedHeaders: [RecordHeader] {
        // A broker's `rocketmq` header starts with its version, which text does not.
        AmqpEnvelope.expanding(headers).filter { $0.key != "rocketmq" || $0.value?.prefix(1).isText("\0") != true }
    }
}
