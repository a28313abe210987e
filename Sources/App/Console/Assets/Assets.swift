// Serves the console's stylesheet, script and icon, which are embedded in the binary from this directory.

import Bytes
import HttpServerIO

enum Assets {
    private static let files: [String: (type: String, content: ByteSlice)] = [
        "console.css": ("text/css; charset=utf-8", ByteSlice(PackageResources.console_css)),
        "console.js": ("text/javascript; charset=utf-8", ByteSlice(PackageResources.console_js)),
        "icon.svg": ("image/svg+xml", ByteSlice(PackageResources.icon_svg)),
    ]

    /// A content hash that invalidates browser caches after an upgrade.
    static let version = String(
        files.sorted { $0.key < $1.key }.reduce(0) { $0 &* 31 &+ $1.value.content.crc32c() }, radix: 16)

    static func response(_ name: String, request: HttpRequest) -> HttpResponse? {
        guard let file = files[name] else { return nil }
        let tag = "\"\(version)\""
        let caching = [("Cache-Control", "no-cache"), ("ETag", tag)]
        if request.headers["if-none-match"] == tag {
            return ConsoleResponse.make(304, type: file.type, body: .empty, extraHeaders: caching)
        }
        return ConsoleResponse.make(200, type: file.type, body: file.content, extraHeaders: caching)
    }
}
