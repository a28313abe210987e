// Properties of the process: arguments, environment variables, standard streams, processors, and its exit.

import CLinux
import Glibc

/// The process. Any thread may call.
package enum Process {
    /// The arguments without the program's name; nil if one is not valid UTF-8, which `CommandLine` would change.
    package static var arguments: [String]? {
        var found: [String] = []
        for index in 1..<max(1, Int(CommandLine.argc)) {
            // Safety: argv contains argc null-terminated strings.
            guard let argument = unsafe CommandLine.unsafeArgv[index],
                let text = unsafe String(validatingCString: argument)
            else { return nil }
            found.append(text)
        }
        return found
    }

    /// The environment variables in their order.
    package static var variables: [(name: String, value: String)] {
        var found: [(name: String, value: String)] = []
        // Safety: `environ` is a null-terminated array of C strings, and nothing here changes it.
        var next = unsafe environ
        while let entry = unsafe next.pointee {
            let text = unsafe String(cString: entry)
            unsafe next += 1
            guard let equals = text.firstIndex(of: "=") else { continue }
            found.append((String(text[..<equals]), String(text[text.index(after: equals)...])))
        }
        return found
    }

    /// The current working directory.
    package static var currentDirectory: String? {
        guard let path = unsafe getcwd(nil, 0) else { return nil }
        defer { unsafe free(path) }
        return unsafe String(validatingCString: path)
    }

    /// The path of the running program.
    package static var program: String? {
        guard let path = unsafe realpath("/proc/self/exe", nil) else { return nil }
        defer { unsafe free(path) }
        return unsafe String(validatingCString: path)
    }

    /// Raises the limit of open files to the system's hard limit, and returns it. The default limit is lower for
    /// programs that use select(2).
    package static func raiseOpenFileLimit() -> Int { max(0, Int(martlet_raise_open_files())) }

    /// Writes to standard output or standard error. Ignores errors.
    package static func write(_ text: String, toError: Bool = false) {
        var text = text
        text.withUTF8 { bytes in
            var written = 0
            while written < bytes.count {
                // Safety: the rest of the buffer, which lives during the call.
                let count = unsafe Glibc.write(
                    toError ? STDERR_FILENO : STDOUT_FILENO, bytes.baseAddress.map { unsafe $0 + written },
                    bytes.count - written)
                if count < 0, errno == EINTR { continue }
                guard count > 0 else { return }
                written += count
            }
        }
    }

    /// Drops executable pages from the resident set after startup, since most are not needed again. The rest fault back
    /// in from the page cache.
    package static func releaseCode() { martlet_give_back_code() }

    /// Gives large blocks of memory back to the system as soon as they are free. Must be called before threads are
    /// started.
    package static func mapLargeBlocks() { martlet_map_large_blocks() }

    /// Makes a failed check, an invalid memory access or an abort write a log line before it ends the process. Must be
    /// called before threads are started.
    package static func logCrashes(version: String) { unsafe martlet_log_crashes(version) }

    package static var identifier: Int32 { getpid() }

    /// Makes SIGTERM and SIGINT end the process with code 0, and SIGHUP do nothing, until `RealEnvironment.onSignal`.
    package static func exitCleanlyOnSignals() { martlet_signals_at_start(0) }

    /// Makes signals terminate the process when it runs as PID 1 in a container, where the kernel ignores signals that
    /// have no handler.
    package static func exitOnSignalsInContainer() { if identifier == 1 { martlet_signals_at_start(-1) } }

    package static func exit(_ code: Int32) -> Never { Glibc.exit(code) }
}
