// The file of logins that a Java program is given by `-Djava.security.auth.login.config`. As in Kafka, the section `clients.KafkaServer`
// is for the listener CLIENTS, and `KafkaServer` for all others; keys of the configuration override both.

import Basics

package struct JaasFile: Sendable {
    /// The key that names the file. KAFKA_OPTS sets it, too.
    package static let key = "martlet.jaas.file"

    /// Why the file cannot be used.
    let problem: String?
    private let sections: [String: [JaasEntry]]

    package init(_ text: String) {
        do throws(JaasEntry.Failure) {
            sections = try JaasEntry.sections(text)
            problem = nil
        } catch {
            (sections, problem) = ([:], "\(error)")
        }
    }

    package init(problem: String) { (sections, self.problem) = ([:], problem) }

    /// Returns the entry with `module` of the section for `listener`.
    func entry(_ listener: String, module: String) -> JaasEntry? {
        section(listener)?.first { $0.module == module }
    }

    /// Returns the entries of the section for `listener`; nil if it has none.
    func section(_ listener: String) -> [JaasEntry]? { sections["\(listener.lowercased()).KafkaServer"] ?? sections["KafkaServer"] }

    /// Returns the path in options of Java, as KAFKA_OPTS has them.
    static func path(inOptions text: String) -> String? {
        let option = "-Djava.security.auth.login.config="
        let words = text.split(whereSeparator: \.isWhitespace).map { $0.filter { !"\"'".contains($0) } }
        // The last one counts. A second = tells Java to read no other file.
        guard let path = words.last(where: { $0.hasPrefix(option) })?.dropFirst(option.count).drop(while: { $0 == "=" }) else {
            return nil
        }
        return path.isEmpty ? nil : String(path)
    }
}
