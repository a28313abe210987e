// The API versions that a peer announces, and the choice of the version for a request.

package import KafkaProtocol

/// The version range of each API that a peer announces.
package struct AnnouncedVersions: Hashable, Sendable {
    private var ranges: [Int16: ClosedRange<Int16>] = [:]

    package init(_ response: ApiVersionsResponse) {
        for api in response.apiKeys where api.minVersion <= api.maxVersion {
            ranges[api.apiKey] = api.minVersion...api.maxVersion
        }
    }

    /// The announced version range of an API, or nil if the peer does not support it.
    package subscript(key: ApiKey) -> ClosedRange<Int16>? { ranges[key.rawValue] }

    /// Returns the highest version that both sides support, or nil if there is none.
    package func pick<Request: RequestMessage>(_ type: Request.Type) -> Int16? {
        guard let theirs = ranges[Request.apiKey.rawValue] else { return nil }
        let version = min(theirs.upperBound, Request.versions.upperBound, Request.apiKey.latestStable)
        return version >= theirs.lowerBound && version >= Request.versions.lowerBound ? version : nil
    }
}

extension ApiKey {
    /// The highest stable version. Brokers accept unstable versions only when they are configured so; version 6 of
    /// InitProducerId is unstable (KIP-939).
    fileprivate var latestStable: Int16 { self == .initProducerId ? 5 : .max }
}
