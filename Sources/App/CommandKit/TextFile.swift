// Reads text files named on the command line, accepting the encodings that editors and spreadsheets produce.

import Basics
import Bytes
import Reactor

package enum TextFile {
    package static let maxSize = 256 << 20

    /// Returns the text of a file, or of standard input for `-`.
    package static func read(_ path: String, limit: Int = maxSize) throws -> String {
        guard let bytes = try InputFile.contents(of: path == "-" ? "/dev/stdin" : path, limit: limit) else {
            let limitText = ByteSize.text(Int64(clamping: limit))
            throw Failure("\(path): the file is larger than the limit of \(limitText)", code: .usage)
        }
        do {
            return try decodeText(bytes.array)
        } catch {
            throw Failure("\(path): \(error)", code: .usage)
        }
    }
}

extension Json {
    /// Parses a JSON file.
    package init(path: String) throws { try self.init(text: TextFile.read(path), path: path) }

    /// Parses JSON text from the file `path`.
    package init(text: String, path: String) throws {
        do {
            self = try JsonReader.read(ByteSlice(text.utf8))
        } catch {
            let line = text.utf8.prefix(error.position).count { $0 == 0x0a } + 1
            throw Failure("\(path), line \(line): invalid JSON: \(error.reason)", code: .usage)
        }
    }
}
