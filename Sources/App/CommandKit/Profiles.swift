// Connection profiles: named sets of client properties in the user's configuration directory. Each profile is a
// properties file that is compatible with Kafka's tools and readable only by its owner. The file `current` names the
// default profile.

import Basics
import Bytes
import Configuration
import Environment
import Reactor

package struct Profiles {
    private static let fileExtension = ".properties"

    private let directory: String

    package init() throws(Failure) {
        func variable(_ name: String) -> String? {
            Process.environmentVariables.first { $0.name == name && !$0.value.isEmpty }?.value
        }
        guard let base = variable("XDG_CONFIG_HOME") ?? variable("HOME").map({ $0 + "/.config" }), base.hasPrefix("/")
        else {
            throw Failure("cannot locate the profile directory: set HOME or XDG_CONFIG_HOME to an absolute path")
        }
        directory = base + "/martlet"
    }

    /// Throws unless `name` is safe to use as a file name.
    package static func validateName(_ name: String) throws(UsageError) {
        let isValid =
            !name.hasPrefix(".") && name.utf8.count <= 64
            && name.unicodeScalars.allSatisfy { scalar in
                scalar.isASCII
                    && (scalar.properties.isAlphabetic || ("0"..."9").contains(scalar)
                        || "._-".unicodeScalars.contains(scalar))
            }
        guard isValid, !name.isEmpty else {
            throw UsageError(
                description: "'\(name.printable)' is not a valid profile name; expected letters, digits, . _ and -")
        }
    }

    package func path(of name: String) -> String { "\(directory)/profiles/\(name)\(Profiles.fileExtension)" }

    private var currentPath: String { directory + "/current" }

    package var names: [String] {
        let entries = (try? RealFileSystem().entries(directory + "/profiles")) ?? []
        return entries.map(\.name).filter { $0.hasSuffix(Profiles.fileExtension) }.map {
            String($0.dropLast(Profiles.fileExtension.count))
        }
    }

    /// The profile that commands use by default.
    package var current: String? {
        guard let content = try? InputFile.contents(of: currentPath, limit: 1 << 10) else { return nil }
        let name = String(decoding: content.array, as: UTF8.self).split(whereSeparator: \.isWhitespace).first.map(
            String.init)
        return name.flatMap { (try? Profiles.validateName($0)) == nil ? nil : $0 }
    }

    package func use(_ name: String?) throws {
        if let name { return try PrivateFile.write(name + "\n", to: currentPath) }
        if current != nil { try RealFileSystem().remove(currentPath) }
    }

    package func require(_ name: String) throws {
        try Profiles.validateName(name)
        guard !names.contains(name) else { return }
        let known = names.isEmpty ? "no profiles are defined" : "available profiles: " + names.joined(separator: ", ")
        throw Failure("profile \(name) does not exist; \(known)", code: .notFound)
    }

    package func save(_ properties: [String: String], as name: String) throws {
        let lines = properties.sorted { $0.key < $1.key }.map { "\($0.key)=\(Profiles.escaped($0.value))\n" }
        try PrivateFile.write(lines.joined(), to: path(of: name))
    }

    package func remove(_ name: String) throws {
        try require(name)
        if current == name { try use(nil) }
        try RealFileSystem().remove(path(of: name))
    }

    /// Escapes a value for a properties file. Works on Unicode scalars because Swift treats CRLF, or a backslash
    /// followed by a combining accent, as one `Character`.
    private static func escaped(_ text: String) -> String {
        let last = text.unicodeScalars.count - 1
        let parts = text.unicodeScalars.enumerated().map { index, scalar in
            switch scalar {
            case "\\": "\\\\"
            case "\n": "\\n"
            case "\r": "\\r"
            case "\t": "\\t"
            case " " where index == 0 || index == last: "\\u0020"
            default: String(scalar)
            }
        }
        return parts.joined()
    }
}
