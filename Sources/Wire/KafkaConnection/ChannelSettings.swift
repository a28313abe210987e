// The settings of a channel.

import Basics

/// Names and limits of a channel.
package struct ChannelSettings: Sendable {
    /// The client id in the header of each request.
    package var clientId: String?
    /// The client software in ApiVersions. Brokers accept letters, digits, dots and dashes.
    package var softwareName = "martlet"
    package var softwareVersion = programVersion
    /// Limit of requests in flight. Further requests wait.
    package var maxInFlight = 16
    /// Limit of waiting requests. Further requests fail with `ChannelError.full`.
    package var maxQueued = 1024
    /// Limit of unsent bytes. Above it, requests wait.
    package var maxUnsent = 8 << 20
    /// Limit of the size of a response. The channel closes when a response is larger.
    package var maxResponseBytes = 256 << 20
    /// Limit of the time from `open` until the channel is ready.
    package var setupTimeout = Duration.seconds(10)
    /// Counts what the channel sends and receives.
    package var traffic: ChannelTraffic?

    package init() {}
}
