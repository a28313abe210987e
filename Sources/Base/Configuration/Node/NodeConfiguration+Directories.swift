// Log directory settings. A node refuses to create a directory whose path looks like a typo.

extension NodeConfiguration {
    /// The log directories: `log.dirs`, or `log.dir` if that is not set.
    package var logDirectories: [String] {
        let directories = list(BrokerKeys.logDirs.name)
        if !directories.isEmpty { return directories }
        let fallback = list(BrokerKeys.logDir.name)
        return fallback.isEmpty ? [""] : fallback
    }

    /// Validates `cordoned.log.dirs`. Returns an error message, or nil if valid.
    package func cordonedDirectoriesError(_ paths: [String]) -> String? {
        guard paths != ["*"], let unknown = paths.first(where: { !logDirectories.contains($0) }) else { return nil }
        return "'\(unknown)' is not in log.dirs; use * alone for all log directories"
    }

    /// Validates the log directory settings.
    mutating func checkDirectories(_ isFormatted: (String) -> Bool) -> [ConfigurationProblem] {
        let key =
            list(BrokerKeys.logDirs.name).isEmpty && configured[BrokerKeys.logDirs.name] == nil ? "log.dir" : "log.dirs"
        guard !list(key).isEmpty else {
            return [ConfigurationProblem(key: key, reason: "needs at least one log directory")]
        }
        var problems: [ConfigurationProblem] = []
        let directories = logDirectories
        for (index, directory) in directories.enumerated()
        where directories[..<index].contains(where: { isSamePath($0, directory) }) {
            problems.append(ConfigurationProblem(key: key, reason: "contains the directory '\(directory)' twice"))
        }
        for (key, directory) in directories.map({ (key, $0) })
            + list(BrokerKeys.metadataLogDir.name).map({ ("metadata.log.dir", $0) })
        {
            guard let mistake = TypingMistake.error(forDirectory: directory) else { continue }
            let reason = "'\(directory)' would be used literally as the directory name; \(mistake)"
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

    private func isSamePath(_ left: String, _ right: String) -> Bool {
        func strippingDotPrefix(_ path: String) -> Substring { path.hasPrefix("./") ? path.dropFirst(2) : path[...] }
        return strippingDotPrefix(left) == strippingDotPrefix(right)
    }

    /// Removes trailing and repeated slashes.
    static func normalizedPath(_ path: String) -> String {
        guard !path.contains("://") else { return path }
        let names = path.split(separator: "/").joined(separator: "/")
        return path.hasPrefix("/") ? "/" + names : names
    }
}
