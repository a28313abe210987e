// A JAAS configuration file, as passed to Java with `-Djava.security.auth.login.config`. As in Kafka, the section
// `clients.KafkaServer` applies to the listener CLIENTS, and `KafkaServer` is the fallback. Broker settings override
// both.

import Basics

package struct JaasFile: Sendable {
    /// The setting that names the file. It can also be set through KAFKA_OPTS.
    package static let key = BrokerKeys.jaasFile.name

    /// Why the file cannot be used.
    let problem: String?
    private let sections: [String: [JaasEntry]]

    package init(_ text: String) {
        do throws(JaasEntry.Failure) {
            sections = try JaasEntry.sections(text)
            problem = nil
        } catch {
            sections = [:]
            problem = "\(error)"
        }
    }

    package init(problem: String) {
        sections = [:]
        self.problem = problem
    }

    /// Returns the entry for the login module `module` in the listener's section.
    func entry(_ listener: String, module: String) -> JaasEntry? {
        section(listener)?.first { $0.module == module }
    }

    /// Returns the entries in the listener's section, or nil if no section applies.
    func section(_ listener: String) -> [JaasEntry]? {
        sections["\(listener.lowercased()).KafkaServer"] ?? sections["KafkaServer"]
    }

    /// Extracts the JAAS file path from JVM options such as KAFKA_OPTS.
    static func path(inOptions text: String) -> String? {
        let option = "-Djava.security.auth.login.config="
        let arguments = text.split(whereSeparator: \.isWhitespace).map { $0.filter { !"\"'".contains($0) } }
        // The last occurrence wins. A second `=` tells Java to read no other file.
        guard
            let path = arguments.last(where: { $0.hasPrefix(option) })?.dropFirst(option.count).drop(while: {
                $0 == "="
            })
        else {
            return nil
        }
        return path.isEmpty ? nil : String(path)
    }
}
