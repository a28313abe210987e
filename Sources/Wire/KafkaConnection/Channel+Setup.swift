// Sets up a `Channel`, an outgoing Kafka connection: connects, then negotiates API versions. Both steps share one
// timeout, and a failure closes the channel. The injected `network` handles TLS and SASL.
//
// The channel sends ApiVersions v4. A peer that does not support v4 returns UNSUPPORTED_VERSION in a v0 response
// listing its supported versions (KIP-511). The channel then retries with the highest listed version, or v0.

import Basics
import Bytes
import Environment
import KafkaProtocol

extension Channel {
    /// The version to try first. v5 and later include the node ID, which is not always known.
    static let firstApiVersionsVersion: Int16 = 4

    /// Starts connecting. Must be called exactly once.
    package func open() {
        loop.assertInside()
        precondition(state == .connecting && transport == nil, "a channel must be opened only once")
        let deadline = loop.now + settings.setupTimeout
        setupTimer = loop.schedule(at: deadline) { [weak self] in
            guard let self else { return }
            self.setupTimer = nil
            let isConnected = self.transport != nil
            self.close(
                isConnected
                    ? .timedOut(self.address, .apiVersions)
                    : .unreachable(self.address, NetworkError(.timedOut, operation: "connect")))
        }
        network.connect(address, on: loop) { [weak self] result in
            guard let self else {
                if case .success(let transport) = result { transport.close() }
                return
            }
            self.connected(result, deadline: deadline)
        }
    }

    private func connected(_ result: Result<any Transport, NetworkError>, deadline: Instant) {
        switch result {
        case .failure(let error): terminate(.unreachable(address, error))
        case .success(let transport):
            guard state == .connecting else { return transport.close() }
            self.transport = transport
            state = .negotiating
            transport.start(self)
            requestVersions(in: Channel.firstApiVersionsVersion, deadline: deadline)
        }
    }

    private func requestVersions(in version: Int16, deadline: Instant) {
        guard state == .negotiating else { return }
        let request = ApiVersionsRequest {
            $0.clientSoftwareName = settings.softwareName
            $0.clientSoftwareVersion = settings.softwareVersion
        }
        let id = inFlight.makeCorrelationId()
        inFlight.add(.apiVersions, version: version, correlationId: id, deadline: deadline) {
            [weak self] frame, version in
            guard let self, case .success(let frame) = frame else { return }
            self.handleVersions(frame, version: version, deadline: deadline)
        }
        transport?.send(request.frame(version: version, correlationId: id, clientId: settings.clientId))
    }

    private func handleVersions(_ frame: ByteSlice, version: Int16, deadline: Instant) {
        do throws(DecodeError) {
            var reader = ByteReader(frame.dropFirst(4))
            let code = ErrorCode(rawValue: try reader.readInteger(Int16.self, "ErrorCode"))
            if code == .unsupportedVersion, version > 0 {
                return requestVersions(in: fallbackVersion(frame, below: version), deadline: deadline)
            }
            guard !code.isError else { return close(.malformed(address, "ApiVersions failed with \(code)")) }
            let response = try Channel.decode(ApiVersionsResponse.self, frame: frame, version: version)
            becomeReady(PeerApiVersions(response))
        } catch {
            close(.malformed(address, "\(error)"))
        }
    }

    /// Returns the peer's highest ApiVersions version if it is below `version`, otherwise 0.
    private func fallbackVersion(_ frame: ByteSlice, below version: Int16) -> Int16 {
        guard let response = try? Channel.decode(ApiVersionsResponse.self, frame: frame, version: 0),
            let peerRange = PeerApiVersions(response)[.apiVersions]
        else { return 0 }
        return peerRange.upperBound < version ? max(peerRange.upperBound, 0) : 0
    }
}
