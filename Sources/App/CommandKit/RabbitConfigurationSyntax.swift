// Extracts settings from RabbitMQ's three configuration syntaxes: rabbitmq.conf, Erlang terms (rabbitmq.config and
// advanced.config) and Erlang command-line flags. Keys are returned as rabbitmq.conf spells them. Syntax that Martlet
// does not need is passed over without validation.

import Configuration

enum RabbitConfigurationSyntax {
    struct Entry {
        let key: String
        let value: String
        /// The file and line, or the environment variable.
        let source: String
    }

    private static let erlangApplications = ["rabbit", "rabbitmq_management"]
    private static let erlangKeys = [
        "load_definitions": "load_definitions", "local_path": "definitions.local.path",
        "skip_if_unchanged": "definitions.skip_if_unchanged", "default_user": "default_user",
        "default_pass": "default_pass", "default_vhost": "default_vhost", "consumer_timeout": "consumer_timeout",
        "channel_max": "channel_max", "max_message_size": "max_message_size",
    ]

    /// Parses `key = value` lines. A `#` starts a comment, except within single quotes.
    static func entries(inConf text: String, file: String) throws -> [Entry] {
        try text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline).enumerated().compactMap {
            let line = trimmed($0.element)
            let source = "\(file):\($0.offset + 1)"
            guard !line.isEmpty, !line.hasPrefix("#") else { return nil }
            guard let equals = line.firstIndex(of: "=") else {
                let advice = line.hasPrefix("include") ? "; move included files to conf.d" : ""
                throw Failure("\(source): expected KEY = VALUE\(advice)")
            }
            let rest = trimmed(line[equals...].dropFirst())
            let isQuoted = rest.hasPrefix("'") && rest.dropFirst().contains("'")
            let value = isQuoted ? String(rest.dropFirst().prefix { $0 != "'" }) : trimmed(rest.prefix { $0 != "#" })
            return Entry(key: trimmed(line[..<equals]), value: value, source: source)
        }
    }

    /// Finds `{key, Value}` pairs in `[{application, [...]}, ...].`
    static func entries(inErlangTerms text: String, file: String) throws -> [Entry] {
        let tokens = erlangTokens(text)
        var isRelevant = false
        return try zip(tokens, tokens.dropFirst()).compactMap { token, next in
            if token.depth == 1 { isRelevant = erlangApplications.contains(token.text) }
            guard isRelevant, token.startsTuple, let key = erlangKeys[token.text] else { return nil }
            // Ignoring an encrypted password would leave the default user with the password `guest`.
            if key == "default_pass", next.startsTuple {
                throw Failure("\(file): default_pass must be plain text; remove it and set RABBITMQ_DEFAULT_PASS")
            }
            return next.startsTuple ? nil : Entry(key: key, value: next.text, source: file)
        }
    }

    /// Returns the atoms, numbers and strings, each with the number of tuples around it.
    private static func erlangTokens(_ text: String) -> [(text: String, depth: Int, startsTuple: Bool)] {
        func isAtomPart(_ character: Character) -> Bool { character.isLetter || character.isNumber || character == "_" }
        var tokens: [(text: String, depth: Int, startsTuple: Bool)] = []
        var rest = text[...]
        var depth = 0
        var startsTuple = false
        while let first = rest.popFirst() {
            var token = ""
            if first == "\"" || first == "'" {
                while let next = rest.popFirst(), next != first {
                    token.append(next == "\\" ? rest.popFirst() ?? next : next)
                }
            } else if isAtomPart(first) {
                token = String(first) + rest.prefix(while: isAtomPart)
                rest = rest.drop(while: isAtomPart)
            } else {
                if first == "%" { rest = rest.drop { !$0.isNewline } }
                if first == "{" || first == "}" {
                    startsTuple = first == "{"
                    depth += startsTuple ? 1 : -1
                }
                continue
            }
            tokens.append((token, depth, startsTuple))
            startsTuple = false
        }
        return tokens
    }

    /// Parses `-application key value` flags. Compose files quote values in many ways, so all outer quoting is removed.
    static func entries(inErlangFlags text: String, variable: String) -> [Entry] {
        let quoting = "\"'\\<>"
        let words = text.split(whereSeparator: \.isWhitespace).map { word in
            String(word.drop(while: quoting.contains).reversed().drop(while: quoting.contains).reversed())
        }
        var isRelevant = false
        return zip(words, words.dropFirst()).compactMap { word, next in
            if word.hasPrefix("-") { isRelevant = erlangApplications.contains(String(word.dropFirst())) }
            return isRelevant ? erlangKeys[word].map { Entry(key: $0, value: next, source: variable) } : nil
        }
    }
}
