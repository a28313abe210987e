// `WireProtocol` is the whole Kafka protocol. The module itself compiles only the rarely used messages, which need no
// optimization. It re-exports `WireCore`, so callers do not have to know which of the two modules has a message.

@_exported public import WireCore
