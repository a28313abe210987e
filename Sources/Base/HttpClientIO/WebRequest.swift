// A request by HTTP or HTTPS, which libcurl sends.

import Basics
package import Bytes
import CCurl

package struct WebError: Error, CustomStringConvertible {
    package let description: String
}

package struct WebRequest: Sendable {
    /// A longer response is refused.
    private static let maxResponse = 1 << 20

    package var address: String
    /// A file in PEM with the certificates that are trusted; nil for those of the system.
    package var trustedFile: String?
    package var connectTimeout: Duration = .seconds(10)
    package var timeout: Duration = .seconds(10)
    /// The form that a POST request sends; nil for a GET request.
    package var form: String?
    /// A line of the header.
    package var header: String?

    /// Nil unless `address` begins with http:// or https://.
    package init?(to address: String) {
        guard WebRequest.isServed(address) else { return nil }
        self.address = address
    }

    /// Other schemes would read files of this machine.
    package static func isServed(_ address: String) -> Bool {
        let scheme = address.lowercased()
        return (scheme.hasPrefix("http://") || scheme.hasPrefix("https://"))
            && address.utf8.allSatisfy { $0 > 0x20 && $0 != 0x7f }
    }

    /// Sends the request. `completion` runs on a thread of its own.
    package func send(_ completion: @escaping @Sendable (Result<ByteSlice, WebError>) -> Void) {
        let address = address
        let box = Box { status, text in
            guard status != 0 else {
                return completion(.failure(WebError(description: "\(address): \(text.string)")))
            }
            guard status == 200 else {
                let said = text.prefix(200).string
                return completion(
                    .failure(WebError(description: "\(address) responded with the status \(status): \(said)")))
            }
            completion(.success(text))
        }
        unsafe withTexts { form, header, trusted in
            unsafe address.withCString { url in
                var request = unsafe martlet_web_request(
                    url: url, form: form, header: header, trusted: trusted,
                    connect_timeout_ms: Int32(clamping: connectTimeout.wholeMilliseconds),
                    timeout_ms: Int32(clamping: timeout.wholeMilliseconds), size_max: WebRequest.maxResponse)
                unsafe martlet_web_send(&request, WebRequest.received, Unmanaged.passRetained(box).toOpaque())
            }
        }
    }

    private typealias Text = UnsafePointer<CChar>

    private func withTexts(_ body: (Text?, Text?, Text?) -> Void) {
        func with(_ text: String?, _ body: (Text?) -> Void) {
            if let text { unsafe text.withCString { unsafe body($0) } } else { body(nil) }
        }
        unsafe with(form) { form in
            unsafe with(header) { header in unsafe with(trustedFile) { unsafe body(form, header, $0) } }
        }
    }

    private final class Box: Sendable {
        let handle: @Sendable (Int32, ByteSlice) -> Void

        init(_ handle: @escaping @Sendable (Int32, ByteSlice) -> Void) { self.handle = handle }
    }

    private static let received: martlet_web_handler = { box, status, text, size in
        guard let box = unsafe box else { return }
        // Safety: `send` has retained the box for this one call, and the text lives as long.
        let bytes = unsafe UnsafeRawBufferPointer(start: text, count: size)
        unsafe Unmanaged<Box>.fromOpaque(box).takeRetainedValue().handle(status, ByteSlice(Array(bytes)))
    }
}
