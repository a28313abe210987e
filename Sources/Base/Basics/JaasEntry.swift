// Login settings in the form of Java (JAAS), as people copy them from Kafka's manuals:
//
//     org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="secret" user_alice="other";

package struct JaasEntry: Hashable, Sendable {
    /// The last part of the class: `PlainLoginModule`.
    package let module: String
    package let options: [String: String]

    package struct Failure: Error, Hashable, Sendable, CustomStringConvertible {
        package let description: String

        package init(description: String) { self.description = description }
    }

    /// The name and password with which this process logs in to others.
    package var account: (user: String, password: String)? {
        guard let user = options["username"], let password = options["password"] else { return nil }
        return (user, password)
    }

    /// Passwords by user, from the options `user_NAME`.
    package var users: [String: String] {
        Dictionary(
            uniqueKeysWithValues: options.compactMap { key, value in
                key.hasPrefix("user_") ? (String(key.dropFirst("user_".count)), value) : nil
            })
    }

    /// Reads the only entry of `text`. No error message quotes a word of it, since any may belong to a password.
    package init(_ text: String) throws(Failure) {
        var words = try JaasEntry.words(text)[...]
        self = try JaasEntry(&words)
        guard words.isEmpty else {
            throw Failure(
                description:
                    "something follows the first semicolon; expected one module, and quotation marks around values")
        }
    }

    /// Reads a file with sections, as Java takes it by `java.security.auth.login.config`: `NAME { MODULE required
    /// KEY="VALUE" …; };`
    package static func sections(_ text: String) throws(Failure) -> [String: [JaasEntry]] {
        var words = try words(text)[...]
        var sections: [String: [JaasEntry]] = [:]
        while let name = words.popFirst() {
            guard words.popFirst()?.isSign("{") ?? false else {
                throw Failure(
                    description:
                        "expected NAME { MODULE required KEY=\"VALUE\" …; }; with quotation marks around values")
            }
            var entries: [JaasEntry] = []
            while let next = words.first, !next.isSign("}") { entries.append(try JaasEntry(&words)) }
            guard words.popFirst() != nil, words.popFirst()?.isSign(";") ?? false else {
                throw Failure(description: "a section must end with };")
            }
            guard sections.updateValue(entries, forKey: name.text) == nil else {
                throw Failure(description: "two sections have the same name; expected each name once")
            }
        }
        return sections
    }

    private init(_ words: inout ArraySlice<Word>) throws(Failure) {
        guard let end = words.firstIndex(where: { $0.isSign(";") }) else {
            throw Failure(description: "the entry must end with a semicolon")
        }
        var rest = words[..<end]
        words = words[(end + 1)...]
        guard let name = rest.popFirst()?.text, let flag = rest.popFirst()?.text else {
            throw Failure(description: "expected MODULE required KEY=\"VALUE\" …;")
        }
        module = name.split(separator: ".").last.map(String.init) ?? name
        guard ["required", "requisite", "sufficient", "optional"].contains(flag.lowercased()) else {
            throw Failure(description: "'required' is missing after the name of the module")
        }
        var options: [String: String] = [:]
        while let key = rest.popFirst() {
            guard !key.text.hasPrefix(",") || key.isQuoted else {
                throw Failure(description: "a comma stands between options; expected a space")
            }
            guard rest.popFirst()?.isSign("=") ?? false, let value = rest.popFirst(),
                value.isQuoted || !"=;{}".contains(value.text)
            else { throw Failure(description: "an option has no value; expected KEY=\"VALUE\", with quotation marks") }
            guard value.isQuoted || !value.text.hasSuffix(",") else {
                throw Failure(
                    description: "a comma follows a value; expected a space, or quotation marks around the value")
            }
            options[key.text] = value.text
        }
        self.options = options
    }

    private struct Word {
        var text: String
        var isQuoted = false

        func isSign(_ sign: String) -> Bool { !isQuoted && text == sign }
    }

    /// Splits the text as Java's StreamTokenizer does: quoted texts with escapes, bare words, and some signs by
    /// themselves. An accent after a quotation mark is no part of it, as it would be in a `Character`.
    private static func words(_ text: String) throws(Failure) -> [Word] {
        var found: [Word] = []
        var bare = String.UnicodeScalarView()
        var rest = text.unicodeScalars[...]
        func end() {
            if !bare.isEmpty { found.append(Word(text: String(bare))) }
            bare = String.UnicodeScalarView()
        }
        while let letter = rest.popFirst() {
            switch letter {
            case "\"", "'":
                end()
                found.append(Word(text: try quoted(&rest, until: letter), isQuoted: true))
            case "=", ";", "{", "}":
                end()
                found.append(Word(text: String(letter)))
            // Editors begin files with U+FEFF.
            case _ where letter.properties.isWhitespace || letter == "\u{feff}": end()
            case _ where "“”„«»‘’‚".unicodeScalars.contains(letter):
                throw Failure(description: "\(letter) is a mark of printed text; write \" around values")
            case "/" where rest.first == "*":
                end()
                let comment = rest.dropFirst().firstRange(of: "*/".unicodeScalars)
                rest = rest[(comment?.upperBound ?? rest.endIndex)...]
            // For StreamTokenizer a single slash, too, begins a comment up to the end of the line.
            case "/":
                end()
                rest = rest.drop { !isLineEnd($0) }
            default: bare.append(letter)
            }
        }
        end()
        return found
    }

    /// Other characters that Swift takes for ends of lines, such as a form feed, are part of a value.
    private static func isLineEnd(_ letter: Unicode.Scalar) -> Bool { letter == "\n" || letter == "\r" }

    private static let escapes: [Unicode.Scalar: Unicode.Scalar] = [
        "a": "\u{7}", "b": "\u{8}", "f": "\u{c}", "n": "\n", "r": "\r", "t": "\t", "v": "\u{b}",
    ]

    private static func octalDigit(_ letter: Unicode.Scalar?) -> UInt8? {
        guard let letter, ("0"..."7").contains(letter) else { return nil }
        return UInt8(truncatingIfNeeded: letter.value & 7)
    }

    private static func quoted(
        _ rest: inout Substring.UnicodeScalarView, until quote: Unicode.Scalar
    ) throws(Failure) -> String {
        var value = String.UnicodeScalarView()
        while let letter = rest.popFirst() {
            if letter == quote { return String(value) }
            guard !isLineEnd(letter) else { break }
            guard letter == "\\", let escaped = rest.popFirst() else {
                value.append(letter)
                continue
            }
            guard let digit = octalDigit(escaped) else {
                value.append(escapes[escaped] ?? escaped)
                continue
            }
            // Up to three octal digits, of which the first is at most 3 then.
            var code = digit
            for _ in 0..<(digit < 4 ? 2 : 1) {
                guard let next = octalDigit(rest.first) else { break }
                code = code << 3 | next
                rest.removeFirst()
            }
            value.append(Unicode.Scalar(code))
        }
        throw Failure(description: "a quotation mark is not closed")
    }
}
