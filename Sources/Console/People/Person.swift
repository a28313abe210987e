// Somebody who uses the console: a client of the cluster that acts in that person's name. Pages are made on threads of their own,
// which wait for the client's responses.

import Basics
import Channel
import Client
import Environment
import Reactor
import Security

/// Any thread but that of the event loop may call.
final class Person: WaitingClient {
    let timeout: Duration = .seconds(10)

    /// A login on the management port.
    struct ManagementLogin: Sendable {
        let user: String
        let account: ManagementAccount
        /// The user's tags at login. The session ends when they change.
        let tags: [String]
    }

    /// Nil where nobody logs in.
    let name: String?
    /// Stands in every form, so that no other web site can send one.
    let formToken = Secret.make()
    let environment: Environment
    let management: ManagementLogin?
    /// False for a management user without access through a Kafka listener, who sees only the AMQP pages.
    let hasKafkaAccess: Bool
    let lagMemory = LagMemory()
    private let client: Confined<ClusterClient>

    /// Makes the client on the only loop of `environment`.
    init(_ entry: ConsoleEntry, _ environment: Environment, account: SaslAccount? = nil, management: ManagementLogin? = nil) {
        name = account?.user ?? management?.user
        self.management = management
        // An anonymous Kafka client can change everything, so among management users only administrators act as one.
        hasKafkaAccess = account != nil || !entry.asksForLogin && management?.tags.contains("administrator") ?? true
        var network = environment.network
        if let encryption = entry.encryption { network = SecureNetwork(network, server: nil, client: encryption) }
        if let account { network = LoginNetwork(network, account) }
        var settings = ClientSettings(bootstrap: [entry.address])
        settings.replacedAddresses = [entry.announced: entry.address]
        settings.channel.clientId = "martlet-console"
        settings.channel.softwareName = "martlet-console"
        settings.channel.softwareVersion = programVersion
        client = Confined(environment.replacing(network: network), settings)
        self.environment = environment
    }

    /// Runs `body` inside the event loop, and waits for what it passes to its last argument.
    func call<Value: Sendable>(_ body: @escaping @Sendable (ClusterClient, @escaping (Value) -> Void) -> Void) -> Value {
        client.confinement.wait { [client] in body(client.value, $0) }
    }

    /// Connects, and returns why that failed; nil if it worked.
    func connectionFailure() -> ClientError? {
        let timeout = timeout
        let failure: ClientError? = call { client, done in
            client.onConnectionFailure = { done(.channel($0)) }
            client.refreshMetadata(topics: [], deadline: client.loop.now + timeout) { result in
                if case .failure(let error) = result { done(error) } else { done(nil) }
            }
        }
        let client = client
        client.confinement.post { client.value.onConnectionFailure = nil }
        return failure
    }

    func leave() { client.close() }
}

/// Random texts that nobody can guess.
enum Secret {
    static func make() -> String {
        Base64.encode(secretBytes(24)).replacing("+", with: "-").replacing("/", with: "_")
    }
}
