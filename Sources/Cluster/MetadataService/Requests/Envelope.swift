// Forwards a client's request to a remote active controller (KIP-590). An Envelope request carries the original
// request, in the client's API version, along with the client's identity.

import Acl
import Authorization
package import Basics
import Bytes
import Controller
package import KafkaProtocol

/// The client on whose behalf a broker forwards a request.
package struct RequestingClient: Sendable {
    var clientId: String?
    var correlationId: Int32
    var version: Int16
    var host: String

    var principal: Principal
    var listener: String
    /// Nil if the client cannot cancel the request.
    package var cancellation: RequestCancellation?

    package init(
        clientId: String?, correlationId: Int32, version: Int16, host: String, principal: Principal = .anonymous,
        listener: String = ""
    ) {
        self.clientId = clientId
        self.correlationId = correlationId
        self.version = version
        self.host = host
        self.principal = principal
        self.listener = listener
    }

    /// The client's permissions; nil without an authorizer.
    func access(_ driver: MetadataDriver, api: ApiKey) -> ClientAccess? {
        guard let access = driver.access?.client(principal, host: host, image: driver.controller.image) else {
            return nil
        }
        access.begin(api, correlationId: correlationId, clientId: clientId, listener: listener)
        return access
    }

    /// Wraps `request` for forwarding. `deadline` is its expiry on the controller's clock; nil if that clock is
    /// unknown.
    func envelope(_ request: some ControllerRequest, deadline: Int64?) -> EnvelopeRequest {
        EnvelopeRequest {
            $0.deadline = deadline ?? -1
            $0.requestData = request.frame(version: version, correlationId: correlationId, clientId: clientId).frameBody
            $0.requestPrincipal = ByteSlice(principal.serialized)
            $0.clientHostAddress = ByteSlice(addressBytes)
        }
    }

    /// Extracts the response from an envelope; nil if the responder is not the active controller. Other errors and
    /// invalid responses are not retried, because the controller may have executed the request.
    func unwrap<Request: ControllerRequest>(
        _ envelope: EnvelopeResponse, type: Request.Type
    ) -> Result<Request.Response?, ControllerClientError> {
        switch envelope.errorCode {
        case .none: break
        case .notController: return .success(nil)
        case .unsupportedVersion: return .failure(.unsupported)
        default: return .failure(.failed)
        }
        var reader = ByteReader(envelope.responseData ?? .empty)
        guard (try? ResponseHeader(from: &reader, version: Request.apiKey.responseHeaderVersion(version))) != nil,
            let response = try? Request.Response(checking: &reader, version: version)
        else { return .failure(.failed) }
        return .success(response)
    }

    /// The client's IP address as bytes; 127.0.0.1 if `host` is not an IP address.
    private var addressBytes: [UInt8] { HostAddress(host)?.bytes ?? [127, 0, 0, 1] }
}

extension Principal {
    /// The serialized principal: an int16 format version followed by DefaultPrincipalData.
    fileprivate var serialized: [UInt8] {
        var writer = ByteWriter(capacity: 64)
        writer.writeInteger(Int16(0))
        DefaultPrincipalData {
            $0.type = type
            $0.name = name
        }.write(to: &writer, version: 0)
        return writer.finishSlice().array
    }

    fileprivate init?(data: ByteSlice) {
        var reader = ByteReader(data)
        guard (try? reader.readInteger(Int16.self, "version")) == 0,
            let fields = try? DefaultPrincipalData(from: &reader, version: 0)
        else {
            return nil
        }
        self.init(type: fields.type, name: fields.name)
    }
}

extension EnvelopeRequest: ControllerRequest {
    package func handle(on driver: MetadataDriver, by _: Requester, completion: @escaping Completion) {
        // The client may have abandoned an expired request. If not, the broker retries.
        guard deadline < 0 || driver.controllerTime <= deadline else {
            return completion(.success(errorResponse(.notController)))
        }
        var reader = ByteReader(requestData)
        guard let header = try? RequestHeader(from: &reader),
            let type = driver.forwardableRequests.first(where: { $0.apiKey == header.apiKey })
        else { return completion(.success(errorResponse(.invalidRequest))) }
        guard type.versions.contains(header.requestApiVersion) else {
            return completion(.success(errorResponse(.unsupportedVersion)))
        }
        // A forwarded request must identify the client's principal.
        guard let principal = requestPrincipal.flatMap(Principal.init(data:)) else {
            return completion(.success(errorResponse(.principalDeserializationFailure)))
        }
        let client = RequestingClient(
            clientId: header.clientId, correlationId: header.correlationId, version: header.requestApiVersion,
            host: HostAddress(bytes: clientHostAddress.array)?.description ?? "", principal: principal)
        EnvelopeRequest.handleEmbeddedRequest(type, reader: &reader, client: client, on: driver, completion: completion)
    }

    private static func handleEmbeddedRequest<Request: ControllerRequest>(
        _ type: Request.Type, reader: inout ByteReader, client: RequestingClient, on driver: MetadataDriver,
        completion: @escaping Completion
    ) {
        let version = client.version
        guard let request = try? Request(checking: &reader, version: version) else {
            return completion(.success(Response(errorCode: .invalidRequest)))
        }
        request.handle(on: driver, for: client) { result in
            completion(
                result.map { response in
                    EnvelopeResponse(response, to: type, version: version, correlationId: client.correlationId)
                })
        }
    }
}

extension EnvelopeResponse: ResponseWithErrorCode {
    /// Wraps `response`. NOT_CONTROLLER is set on the envelope rather than passed to the client, so that the broker
    /// retries with another controller.
    package init<Request: ControllerRequest>(
        _ response: Request.Response, to type: Request.Type, version: Int16, correlationId: Int32
    ) {
        self.init {
            if Request.isFromInactiveController(response) {
                $0.errorCode = .notController
            } else {
                $0.responseData = response.frame(version: version, correlationId: correlationId).frameBody
            }
        }
    }
}

extension [Outgoing] {
    /// The frame's bytes without the length prefix.
    fileprivate var frameBody: ByteSlice {
        var bytes: [UInt8] = []
        for case .bytes(let slice) in self { bytes += slice.array }
        return ByteSlice(bytes).dropFirst(4)
    }
}
