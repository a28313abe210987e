// The style sheet, the script and the icon. They are files beside this one, and part of the program.

import Bytes
import Http

enum Assets {
    private static let files: [String: (type: String, content: ByteSlice)] = [
        "console.css": ("text/css; charset=utf-8", ByteSlice(PackageResources.console_css)),
        "console.js": ("text/javascript; charset=utf-8", ByteSlice(PackageResources.console_js)),
        "icon.svg": ("image/svg+xml", ByteSlice(PackageResources.icon_svg)),
    ]

    /// Changes with the content, so that browsers fetch the files of a new program.
    static let version = String(
        files.sorted { $0.key < $1.key }.reduce(0) { $0 &* 31 &+ $1.value.content.crc32c() }, radix: 16)

    static func response(_ name: String, _ request: HttpRequest) -> HttpResponse? {
        guard let file = files[name] else { return nil }
        let tag = "\"\(version)\""
        let caching = [("Cache-Control", "no-cache"), ("ETag", tag)]
        if request.headers["if-none-match"] == tag { return ConsoleResponse.make(304, file.type, .empty, caching) }
        return ConsoleResponse.make(200, file.type, file.content, caching)
    }
}
