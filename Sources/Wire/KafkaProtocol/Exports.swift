// `KafkaProtocol` is the whole Kafka protocol. The module itself compiles only the rarely used messages, which need no
// optimization. It re-exports `KafkaProtocolCore`, so callers do not have to know which of the two modules has a
// message.

@_exported public import KafkaProtocolCore
