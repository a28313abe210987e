// Tests reading memory and CPU limits from cgroups.

import Reactor
import Testing

@Suite struct ResourceLimitTests {
    private func limit(_ files: [String: String]) -> Int? { MemoryLimit.cgroupLimit { files[$0] } }

    @Test func `the lowest limit in the cgroup hierarchy applies`() {
        let service = [
            "/proc/self/cgroup": "0::/system.slice/martlet.service\n",
            "/sys/fs/cgroup/system.slice/martlet.service/memory.max": "max\n",
            "/sys/fs/cgroup/system.slice/memory.max": "1073741824\n",
        ]
        #expect(limit(service) == 1 << 30)
        let old = [
            "/proc/self/cgroup": "9:name=systemd:/x\n4:cpu,memory:/docker/abc\n0::/\n",
            // The cgroup's own directory is not visible inside a container.
            "/sys/fs/cgroup/memory/memory.limit_in_bytes": "268435456\n",
        ]
        #expect(limit(old) == 256 << 20)
    }

    @Test func `without a cgroup limit the machine's memory applies`() {
        #expect(limit([:]) == nil)
        #expect(limit(["/proc/self/cgroup": "0::/\n", "/sys/fs/cgroup/memory.max": "max\n"]) == nil)
        #expect(MemoryLimit.current > 64 << 20)
    }

    @Test func `a cgroup CPU quota limits the processor count`() {
        func limit(_ files: [String: String]) -> Int? { ProcessorLimit.cgroupLimit { files[$0] } }
        let new = ["/proc/self/cgroup": "0::/a/b\n", "/sys/fs/cgroup/a/b/cpu.max": "150000 100000\n"]
        #expect(limit(new) == 2)
        #expect(limit(new.merging(["/sys/fs/cgroup/a/cpu.max": "50000 100000\n"]) { $1 }) == 1)
        #expect(limit(["/proc/self/cgroup": "0::/\n", "/sys/fs/cgroup/cpu.max": "max 100000\n"]) == nil)
        let groups = "4:cpu,cpuacct:/docker/abc\n0::/\n"
        func old(_ time: String) -> [String: String] {
            [
                "/proc/self/cgroup": groups, "/sys/fs/cgroup/cpu/cpu.cfs_quota_us": time,
                "/sys/fs/cgroup/cpu/cpu.cfs_period_us": "100000\n",
            ]
        }
        #expect(limit(old("400000\n")) == 4 && limit(old("-1\n")) == nil)
        #expect(ProcessorLimit.current > 0)
    }
}
