// Tests that each workload keeps to its limit and never waits for another.

import Environment
import Reactor
import TestKit
import Testing

@Suite struct WorkloadTests {
    @Test func `a limited pool occupies no more threads than its limit, and keeps the order`() {
        let threads = ManualPool()
        let pool = LimitedPool(threads, limit: 2)
        let finished = Inbox<Int>()
        for round in 0..<2 {
            for number in 0..<5 { pool.run { finished.put(number) } }
            #expect(threads.count == 2)
            threads.runAll()
            // The first worker takes all waiting tasks before the second starts.
            let order = Array(finished.values.dropFirst(5 * round))
            #expect(order == [0, 2, 3, 4, 1])
        }
    }

    @Test(arguments: [0, 1, 2, 100]) func `a limited pool visits every index once`(count: Int) {
        let threads = ThreadPool(name: "test", maxThreads: .max)
        let visited = Inbox<Int>()
        LimitedPool(threads, limit: 3).forEach(count) { visited.put($0) }
        #expect(threads.threadCount <= 3)
        threads.stop()
        #expect(visited.values.sorted() == Array(0..<count))
    }

    @Test(arguments: Workload.allCases) func `a saturated workload delays no other`(saturated: Workload) throws {
        try withEnvironment { environment in
            let release = Inbox<Void>()
            defer { release.put(()) }
            for _ in 0..<70 { environment.pool(for: saturated).run { release.wait(seconds: 3600) { !$0.isEmpty } } }
            let others = Workload.allCases.filter { $0 != saturated }.map { environment.pool(for: $0) }
            for pool in others + [environment.pool] {
                let finished = Inbox<Bool>()
                pool.run { finished.put(true) }
                #expect(finished.first() == true)
            }
        }
    }
}
