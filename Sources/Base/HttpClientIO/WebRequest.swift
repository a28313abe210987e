// An asynchronous HTTP or HTTPS request with a small response, sent with libcurl.

import Basics
package import Bytes
import CCurl

package struct WebError: Error, CustomStringConvertible {
    package let description: String
}

package struct WebRequest: Sendable {
    /// A larger response fails the request.
    private static let maxResponseBytes = 1 << 20

    package var address: String
    /// Path of a PEM file with trusted CA certificates, or nil to use the system trust store.
    package var caFile: String?
    package var connectTimeout: Duration = .seconds(10)
    package var timeout: Duration = .seconds(10)
    /// The form body of a POST request, or nil for a GET request.
    package var form: String?
    /// One additional header line.
    package var header: String?

    /// Nil unless `address` begins with http:// or https://.
    package init?(to address: String) {
        guard WebRequest.isSupportedUrl(address) else { return nil }
        self.address = address
    }

    /// Accepts only HTTP and HTTPS URLs without spaces or control characters. Other schemes could read local files.
    package static func isSupportedUrl(_ address: String) -> Bool {
        let scheme = address.lowercased()
        return (scheme.hasPrefix("http://") || scheme.hasPrefix("https://"))
            && address.utf8.allSatisfy { $0 > 0x20 && $0 != 0x7f }
    }

    /// Sends the request. `completion` runs on a separate thread.
    package func send(_ completion: @escaping @Sendable (Result<ByteSlice, WebError>) -> Void) {
        let address = address
        let box = Box { status, text in
            guard status != 0 else {
                return completion(.failure(WebError(description: "\(address): \(text.string)")))
            }
            guard status == 200 else {
                let bodyPrefix = text.prefix(200).string
                return completion(
                    .failure(WebError(description: "\(address) responded with status \(status): \(bodyPrefix)")))
            }
            completion(.success(text))
        }
        unsafe withOptionalCStrings { form, header, trusted in
            unsafe address.withCString { url in
                var request = unsafe martlet_web_request(
                    url: url, form: form, header: header, trusted: trusted,
                    connect_timeout_ms: Int32(clamping: connectTimeout.wholeMilliseconds),
                    timeout_ms: Int32(clamping: timeout.wholeMilliseconds), size_max: WebRequest.maxResponseBytes)
                unsafe martlet_web_send(&request, WebRequest.responseCallback, Unmanaged.passRetained(box).toOpaque())
            }
        }
    }

    private typealias CStringPointer = UnsafePointer<CChar>

    private func withOptionalCStrings(_ body: (CStringPointer?, CStringPointer?, CStringPointer?) -> Void) {
        func with(_ text: String?, _ body: (CStringPointer?) -> Void) {
            if let text { unsafe text.withCString { unsafe body($0) } } else { body(nil) }
        }
        unsafe with(form) { form in
            unsafe with(header) { header in unsafe with(caFile) { unsafe body(form, header, $0) } }
        }
    }

    private final class Box: Sendable {
        let handle: @Sendable (Int32, ByteSlice) -> Void

        init(_ handle: @escaping @Sendable (Int32, ByteSlice) -> Void) { self.handle = handle }
    }

    private static let responseCallback: martlet_web_handler = { box, status, text, size in
        guard let box = unsafe box else { return }
        // Safety: `send` retained the box for this single callback, and the response bytes stay valid until it returns.
        let bytes = unsafe UnsafeRawBufferPointer(start: text, count: size)
        unsafe Unmanaged<Box>.fromOpaque(box).takeRetainedValue().handle(status, ByteSlice(Array(bytes)))
    }
}
