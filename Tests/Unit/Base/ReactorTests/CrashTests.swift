// Tests the log line of a crashing process. Each test runs in a child process.

import Glibc
import Reactor
import Testing

/// Recurses until the stack overflows.
@inline(never) private func overflowStack(_ depth: Int, _ known: inout [Int]) -> Int {
    guard depth < .max else { return 0 }
    known[0] = depth
    return overflowStack(depth + 1, &known) &+ known[0]
}

@Suite struct CrashTests {
    /// Returns the last FATAL line on standard error. Debug builds print Swift's own message before it.
    private static func lastLine(_ result: ExitTest.Result) -> String {
        let text = String(decoding: result.standardErrorContent, as: UTF8.self)
        return text.split(separator: "\n").last { $0.contains(" FATAL broker ") }.map(String.init) ?? text
    }

    @Test func `a trap is logged and the process exits with its signal`() async throws {
        let result = try await #require(processExitsWith: .failure, observing: [\.standardErrorContent]) {
            Process.logCrashes(version: "1.2.3")
            let values = [1]
            print(values[values.count + Int(getpid())])
        }
        #expect([.signal(SIGILL), .signal(SIGTRAP)].contains(result.exitStatus))
        let line = Self.lastLine(result)
        let start = #/20\d\d-\d\d-\d\dT\d\d:\d\d:\d\d\.\d\d\dZ FATAL broker runtime check failed; /#
        #expect(line.prefixMatch(of: start) != nil)
        #expect(line.contains("this is a bug: please report it with this line signal=SIG"))
        #expect(line.contains(" address=0x") && line.contains(" calls=0x") && line.hasSuffix(" version=1.2.3"))
    }

    @Test func `a stack overflow is logged`() async throws {
        let result = try await #require(processExitsWith: .signal(SIGSEGV), observing: [\.standardErrorContent]) {
            Process.logCrashes(version: "1.2.3")
            Thread(name: "deep", stackSize: 1 << 20) {
                var known = [0]
                print(overflowStack(0, &known))
            }.join()
        }
        #expect(Self.lastLine(result).contains("segmentation fault; this is a bug"))
    }

    @Test func `an abort is logged`() async throws {
        let result = try await #require(processExitsWith: .signal(SIGABRT), observing: [\.standardErrorContent]) {
            Process.logCrashes(version: "1.2.3")
            abort()
        }
        #expect(Self.lastLine(result).contains("signal=SIGABRT"))
    }
}
