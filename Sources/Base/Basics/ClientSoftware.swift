// The software name and version that a client reports when it connects (KIP-511).

public struct ClientSoftware: Hashable, Sendable {
    /// The `client.id` of the connection; empty if it has none.
    public var clientId: String
    /// The name of the client library, such as `librdkafka`.
    public var name: String
    public var version: String

    public init(clientId: String, name: String, version: String) {
        self.clientId = clientId
        self.name = name
        self.version = version
    }
}
