// Reads process resource usage from /proc.

import Basics
import Bytes
import Environment
import Glibc

extension ProcessUsage {
    /// Samples the current usage. `start` is the process start time.
    static func current(startedAt start: Timestamp) -> ProcessUsage {
        let pages = read("/proc/self/statm").split(separator: " ").dropFirst().first.flatMap { Int($0) } ?? 0
        let ioLines = read("/proc/self/io").split(separator: "\n")
        func bytes(_ name: String) -> Int {
            ioLines.first { $0.hasPrefix(name) }.flatMap { Int($0.dropFirst(name.count)) } ?? 0
        }
        return ProcessUsage(
            cpuTime: SystemClock.cpuTime,
            residentBytes: pages * max(1, Int(sysconf(Int32(clamping: _SC_PAGESIZE)))),
            diskReadBytes: bytes("read_bytes: "), diskWrittenBytes: bytes("write_bytes: "), startedAt: start)
    }

    /// Reads up to 4 KiB. These /proc files are short but report a size of 0.
    private static func read(_ path: String) -> String {
        (try? RealFileSystem().open(path, mode: .read).read(at: 0, count: 4096).string) ?? ""
    }
}
