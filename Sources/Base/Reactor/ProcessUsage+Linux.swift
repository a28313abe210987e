// Reads the usage of the process from the system.

import Basics
import Bytes
import Environment
import Glibc

extension ProcessUsage {
    /// The present usage of a process that started at `start`.
    static func current(startedAt start: Timestamp) -> ProcessUsage {
        let pages = read("/proc/self/statm").split(separator: " ").dropFirst().first.flatMap { Int($0) } ?? 0
        let transfers = read("/proc/self/io").split(separator: "\n")
        func bytes(_ name: String) -> Int {
            transfers.first { $0.hasPrefix(name) }.flatMap { Int($0.dropFirst(name.count)) } ?? 0
        }
        return ProcessUsage(
            processorTime: SystemClock.processorTime,
            residentBytes: pages * max(1, Int(sysconf(Int32(clamping: _SC_PAGESIZE)))),
            diskReadBytes: bytes("read_bytes: "), diskWrittenBytes: bytes("write_bytes: "), startedAt: start)
    }

    /// These files have the size 0; their content is short.
    private static func read(_ path: String) -> String {
        (try? RealFileSystem().open(path, mode: .read).read(at: 0, count: 4096).string) ?? ""
    }
}
