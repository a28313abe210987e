// Detects the memory and CPUs available to this process, taking cgroup limits into account.

import Bytes
import CLinux
import Environment
import Glibc

package enum MemoryLimit {
    /// Bytes of memory that this process may use.
    package static var current: Int {
        let physicalBytes =
            max(1, Int(sysconf(Int32(clamping: _SC_PHYS_PAGES)))) * max(1, Int(sysconf(Int32(clamping: _SC_PAGESIZE))))
        return min(physicalBytes, cgroupLimit(ControlGroups.read) ?? physicalBytes)
    }

    /// Returns the lowest cgroup v1 or v2 memory limit, or nil if unlimited. `read` returns a file's contents, or nil
    /// if it is missing.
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

    /// Returns the lowest cgroup v1 or v2 CPU quota, rounded up to whole CPUs, or nil if unlimited. `read` returns a
    /// file's contents, or nil if it is missing.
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
    /// Returns a file's contents, or nil if it cannot be read.
    static func read(_ path: String) -> String? {
        // These files are short but report a size of 0.
        try? RealFileSystem().open(path, mode: .read).read(at: 0, count: 1 << 16).string
    }

    /// Returns the `controller` directories for this process's cgroup and its ancestors, whose limits also apply. In a
    /// container, the deeper directories may not exist. `read` returns a file's contents, or nil if it is missing.
    static func directories(
        of controller: String, read: (String) -> String?
    ) -> [(path: String, isFirstVersion: Bool)] {
        var found: [(String, Bool)] = []
        for line in (read("/proc/self/cgroup") ?? "").split(separator: "\n") {
            // Each line is `hierarchy:controllers:path`. The controller list is empty for cgroup v2.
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
