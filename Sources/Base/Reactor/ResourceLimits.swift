// Detects the memory and CPUs available to this process, taking cgroup limits into account.

import Bytes
import CLinux
import Environment
import Glibc

package enum MemoryLimit {
    /// Bytes of memory that this process may use.
    package static var current: Int {
        let machine =
            max(1, Int(sysconf(Int32(clamping: _SC_PHYS_PAGES)))) * max(1, Int(sysconf(Int32(clamping: _SC_PAGESIZE))))
        return min(machine, cgroupLimit(ControlGroups.read) ?? machine)
    }

    /// Returns the lowest limit of the control groups of the process, of version 1 or 2; nil if there is none. `read`
    /// returns the content of a file, nil if there is none.
    package static func cgroupLimit(_ read: (String) -> String?) -> Int? {
        ControlGroups.directories(of: "memory", read: read).compactMap { directory, isV1 in
            let text = read(directory + (isV1 ? "/memory.limit_in_bytes" : "/memory.max"))
            return text.flatMap { Int($0.prefix { $0.isNumber }) }.flatMap { $0 > 0 ? $0 : nil }
        }.min()
    }
}

package enum ProcessorLimit {
    /// The number of processors that this process may use.
    package static var current: Int {
        let allowed = max(1, Int(martlet_count_processors()))
        return min(allowed, cgroupLimit(ControlGroups.read) ?? allowed)
    }

    /// Returns the lowest limit of the control groups of the process, of version 1 or 2, rounded up to whole
    /// processors; nil if there is none. `read` returns the content of a file, nil if there is none.
    package static func cgroupLimit(_ read: (String) -> String?) -> Int? {
        ControlGroups.directories(of: "cpu", read: read).compactMap { directory, isV1 in
            // The CPU quota and period in microseconds. An unlimited quota is `max` or -1.
            let text =
                isV1
                ? (read(directory + "/cpu.cfs_quota_us") ?? "") + " " + (read(directory + "/cpu.cfs_period_us") ?? "")
                : read(directory + "/cpu.max") ?? ""
            let numbers = text.split(whereSeparator: \.isWhitespace).map { Int($0) ?? 0 }
            guard numbers.count == 2, numbers[0] > 0, numbers[1] > 0 else { return nil }
            return (numbers[0] - 1) / numbers[1] + 1
        }.min()
    }
}

/// The control groups of this process.
private enum ControlGroups {
    /// Returns the content of a file; nil if there is none.
    static func read(_ path: String) -> String? {
        // These files have the size 0; their content is short.
        try? RealFileSystem().open(path, mode: .read).read(at: 0, count: 1 << 16).string
    }

    /// Returns the directories with the limits of `controller`: those of the group of the process and of all groups
    /// above it, whose limits apply, too. In a container the lower groups may have no directory. `read` returns the
    /// content of a file, nil if there is none.
    static func directories(
        of controller: String, read: (String) -> String?
    ) -> [(path: String, isFirstVersion: Bool)] {
        var found: [(String, Bool)] = []
        for line in (read("/proc/self/cgroup") ?? "").split(separator: "\n") {
            // `number:controllers:path`; version 2 has no controllers here.
            let parts = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
            guard parts.count == 3 else { continue }
            let isV1 = parts[1].split(separator: ",").contains { $0 == controller }
            guard isV1 || parts[1].isEmpty else { continue }
            let root = isV1 ? "/sys/fs/cgroup/" + controller : "/sys/fs/cgroup"
            var names = parts[2].split(separator: "/")
            while true {
                found.append((names.isEmpty ? root : root + "/" + names.joined(separator: "/"), isV1))
                guard names.popLast() != nil else { break }
            }
        }
        return found
    }
}
