// Tests how low disk space throttles and rejects producers, and how a log directory tracks its health.

import Basics
import Environment
import Log
import Reactor
import Synchronization
import Testing

@Suite struct SpaceLimitsTests {
    @Test(arguments: [(100 << 20, 5 << 20), (1 << 40, 64 << 20), (0, 0)])
    func `the reserve is 5 percent up to 64 MiB, and throttling starts at twice that`(
        total: Int, reserve: Int
    ) {
        let limits = SpaceLimits(total: total, reserve: nil, throttle: nil)
        #expect(limits.reserve == reserve && limits.throttle == 2 * reserve)
    }

    @Test func `the delay grows from the throttle threshold to its maximum at the reserve`() {
        let limits = SpaceLimits(total: 1 << 40, reserve: 1000, throttle: 2000)
        #expect(limits.status(free: 2000) == .open)
        #expect(limits.status(free: 1999) == .throttled(.milliseconds(1)))
        #expect(limits.status(free: 1500) == .throttled(.milliseconds(500)))
        #expect(limits.status(free: 1000) == .throttled(.seconds(1)))
        #expect(limits.status(free: 999) == .refused)
        #expect(limits.status(free: 999).delay == .seconds(1))
        #expect(limits.status(free: 2000).delay == .zero)
    }

    @Test func `a threshold below the reserve never throttles, and a zero reserve never rejects`() {
        #expect(SpaceLimits(total: 1 << 40, reserve: 1000, throttle: 10).status(free: 1000) == .open)
        #expect(SpaceLimits(total: 1 << 40, reserve: 0, throttle: 0).status(free: 0) == .open)
        #expect(SpaceLimits(total: 1 << 40, reserve: .max, throttle: nil).status(free: .max - 1) == .refused)
    }

    @Test func `admitted bytes reduce the free space until the next measurement`() {
        let directory = DirectoryHealth("/d")
        directory.recordMeasurement(free: 1500, limits: SpaceLimits(total: 1 << 40, reserve: 1000, throttle: 1000))
        #expect(directory.reserveSpace(300) && directory.reserveSpace(200))
        #expect(!directory.reserveSpace(1))
        #expect(directory.rejectedCount.load(ordering: .relaxed) == 1)
        directory.recordMeasurement(free: 1500, limits: SpaceLimits(total: 1 << 40, reserve: 1000, throttle: 1000))
        #expect(directory.reserveSpace(1))
    }

    @Test func `a disk that rejected a request stays full until enough space is free`() {
        let directory = DirectoryHealth("/d")
        let limits = SpaceLimits(total: 1 << 40, reserve: 1000, throttle: 1800)
        directory.recordMeasurement(free: 1500, limits: limits)
        #expect(!directory.reserveSpace(600))
        #expect(directory.recordMeasurement(free: 1500, limits: limits).now == .refused)
        // Nobody has tried again since.
        #expect(directory.recordMeasurement(free: 1500, limits: limits).now == .refused)
        #expect(directory.recordMeasurement(free: 1599, limits: limits).now == .refused && directory.isRejecting)
        #expect(directory.recordMeasurement(free: 1600, limits: limits).now == .throttled(.milliseconds(250)))
        #expect(!directory.isRejecting && directory.isLowOnSpace)
        // What is free now was enough.
        #expect(directory.recordMeasurement(free: 1500, limits: limits).now == .throttled(.milliseconds(375)))
    }

    @Test func `a nearly full disk disables preallocation`() throws {
        let directory = Directory()
        let health = DirectoryHealth("/d")
        let file = try DirectoryFileSystem(RealFileSystem(), health: health).open(directory.path + "/f", mode: .create)
        health.recordMeasurement(free: 1500, limits: SpaceLimits(total: 1 << 40, reserve: 1000, throttle: 2000))
        #expect(!file.allocate(0..<4096))
    }

    @Test func `a directory goes offline once and notifies late observers immediately`() {
        let directory = DirectoryHealth("/d")
        let reported = ReportedStorageErrors()
        directory.onFailure { reported.add($0) }
        let first = StorageError.file(FileError(.notSynced, operation: "fsync", path: "/d/a"))
        directory.fail(first)
        directory.fail(.file(FileError(.notSynced, operation: "fsync", path: "/d/b")))
        #expect(directory.isOffline && directory.failure == first)
        #expect(reported.all == [first])
        directory.onFailure { reported.add($0) }
        #expect(reported.all == [first, first])
    }
}
