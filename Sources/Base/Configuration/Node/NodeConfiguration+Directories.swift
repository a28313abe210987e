// The log directories of a node. A node does not create a directory whose name is probably a mistake.

extension NodeConfiguration {
    /// The log directories: `log.dirs`, or `log.dir` if that is not set.
    package var logDirectories: [String] {
        let several = list(BrokerKeys.logDirs.name)
        if !several.isEmpty { return several }
        let fallback = list(BrokerKeys.logDir.name)
        return fallback.isEmpty ? [""] : fallback
    }

    /// Returns the problem of a value of `cordoned.log.dirs`, or nil.
    package func cordonedDirectoriesError(_ paths: [String]) -> String? {
        guard paths != ["*"], let unknown = paths.first(where: { !logDirectories.contains($0) }) else { return nil }
        return "'\(unknown)' is not in log.dirs; use * alone for all log directories"
    }

    /// Returns the problems of the log directories.
    mutating func checkDirectories(_ isFormatted: (String) -> Bool) -> [ConfigurationProblem] {
        let key =
            list(BrokerKeys.logDirs.name).isEmpty && configured[BrokerKeys.logDirs.name] == nil ? "log.dir" : "log.dirs"
        guard !list(key).isEmpty else {
            return [ConfigurationProblem(key: key, reason: "needs at least one log directory")]
        }
        var problems: [ConfigurationProblem] = []
        let directories = logDirectories
        for (index, directory) in directories.enumerated()
        where directories[..<index].contains(where: { isSame($0, directory) }) {
            problems.append(ConfigurationProblem(key: key, reason: "contains the directory '\(directory)' twice"))
        }
        for (key, directory) in directories.map({ (key, $0) })
            + list(BrokerKeys.metadataLogDir.name).map({ ("metadata.log.dir", $0) })
        {
            guard let mistake = TypingMistake.error(forDirectory: directory) else { continue }
            let reason = "'\(directory)' would be the exact name of the directory; \(mistake)"
            if isFormatted(directory) {
                warnings.append("\(key): \(reason)")
            } else {
                problems.append(ConfigurationProblem(key: key, reason: reason))
            }
        }
        if let error = cordonedDirectoriesError(self[BrokerKeys.cordonedLogDirs]) {
            problems.append(ConfigurationProblem(key: "cordoned.log.dirs", reason: error))
        }
        return problems
    }

    private func isSame(_ left: String, _ right: String) -> Bool {
        func plain(_ path: String) -> Substring { path.hasPrefix("./") ? path.dropFirst(2) : path[...] }
        return plain(left) == plain(right)
    }

    /// Removes slashes at the end of a path and double slashes.
    static func normalizedPath(_ path: String) -> String {
        guard !path.contains("://") else { return path }
        let names = path.split(separator: "/").joined(separator: "/")
        return path.hasPrefix("/") ? "/" + names : names
    }
}
