// Generates passwords and reads them from files. Command-line arguments would be visible to other local users.

import Basics
import Bytes
import Environment
import Reactor
import Security

package enum PasswordFile {
    private static let limit = 64 << 10

    /// Encodes 18 random bytes as 24 base64url characters, which need no shell quoting.
    package static func newPassword() -> String {
        Base64.encode(secureRandomBytes(18)).replacing("+", with: "-").replacing("/", with: "_")
    }

    /// Returns the first line of the file at `path`, or of standard input for `-`.
    package static func password(at path: String) throws -> String {
        let content = try Failure.reading(path) { () throws(FileError) in
            try InputFile.contents(of: path == "-" ? "/dev/stdin" : path, limit: limit)
        }
        guard let content else {
            throw Failure("\(path) is larger than \(limit >> 10) KiB, so it cannot be a password file")
        }
        let line = try decodeText(content.array).prefix { !$0.isNewline }
        guard !line.isEmpty else { throw Failure("\(path) has no password on its first line") }
        return String(line)
    }
}
