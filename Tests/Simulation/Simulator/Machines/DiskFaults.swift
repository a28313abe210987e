// Fault injection for `VirtualDisk`: failing, full or hung volumes, and a crash or power loss in a chosen system call.

import Environment

/// The faults of one disk, changed by a test while processes run on it.
final class DiskFaults {
    /// The part of the disk below one directory.
    struct Volume {
        let path: String
        /// The capacity in bytes, or nil if unlimited.
        var capacity: Int?
        /// The size that the disk reports while it has no capacity. Writes need not count its bytes then.
        var size: Int?
        /// Every operation fails with EIO, as after a file system shutdown.
        var isDead = false
        /// Every change fails with EROFS, and so does opening a file for writing. Reads succeed.
        var isReadOnly = false
        /// Writes and truncations fail with EIO.
        var failsWrites = false
        var failsReads = false
        /// The data of a failed sync stays readable until the power is cut, and is lost then unless it was written
        /// again.
        var failsSyncs = false
        /// Files whose path has this suffix fail to open with EACCES. The empty string matches all files.
        var unopenableSuffix: String?
        /// The duration of a thread pool job that syncs on this volume, in nanoseconds.
        var syncDuration: Int64 = 0

        init(_ path: String) { self.path = path }

        var isHealthy: Bool {
            capacity == nil && size == nil && !isDead && !isReadOnly && !failsWrites && !failsReads && !failsSyncs
                && unopenableSuffix == nil && syncDuration == 0
        }

        fileprivate var rejectsSyncs: Bool { failsSyncs || isDead || isReadOnly }
    }

    /// A period in which disks do not respond. The simulator has one thread and cannot suspend a call, so jobs that are
    /// known to need such a disk start only afterward, and other operations take effect but then stall their thread.
    struct Hang {
        /// The simulated time at which the disks respond again.
        let until: Int64
        /// Whether writes block too, as on a frozen file system. Otherwise the page cache accepts them.
        let blocksWrites: Bool
        /// The top-level directory that hangs, or nil for all.
        var volume: String?
    }

    private(set) var volumes: [Volume] = []
    /// A hang cannot end early, because the stalled threads are already scheduled.
    var hang: Hang?
    private let simulator: Simulator
    /// The number of mutating operations so far.
    private(set) var operations = 0
    /// Called before each mutating operation. If it returns true, the process has crashed: that operation and all later
    /// ones fail until `clearCrash`.
    var crashes: ((_ operation: String, _ path: String) -> Bool)?
    private(set) var hasCrashed = false

    init(_ simulator: Simulator) { self.simulator = simulator }

    func volume(of path: String) -> Volume? { volumes.first { path == $0.path || path.hasPrefix($0.path + "/") } }

    /// Changes what goes wrong below `path`.
    func change(below path: String, body: (inout Volume) -> Void) {
        var volume = volume(of: path) ?? Volume(path)
        body(&volume)
        volumes.removeAll { $0.path == path }
        if !volume.isHealthy { volumes.append(volume) }
    }

    /// Runs `body`, with which an oracle reads files, as if the disk had no faults.
    func suspended<Result>(_ body: () -> Result) -> Result {
        let active = exchange(&volumes, with: [])
        defer { volumes = active }
        return body()
    }

    /// Clears all volume faults.
    func repair() { volumes = [] }

    /// Calls `action` in place of the change with this number.
    func crash(at operation: Int, action: @escaping () -> Void) {
        crashes = { [unowned self] _, _ in
            guard operations == operation else { return false }
            hasCrashed = true
            action()
            return true
        }
    }

    /// The process is gone; the next one finds the disk as it is.
    func clearCrash() {
        crashes = nil
        hasCrashed = false
    }

    /// Nanoseconds until the disk of `path` responds again, or all disks if it is nil; 0 without a hang.
    func remainingHang(of path: String? = nil) -> Int64 {
        guard let hang, hang.until > simulator.now else { return 0 }
        if let path, let volume = hang.volume, !path.hasPrefix(volume) { return 0 }
        return hang.until - simulator.now
    }

    // MARK: Operations

    func access(_ operation: String, path: String) throws(FileError) {
        if hasCrashed || volume(of: path)?.isDead == true {
            throw FileError(.inputOutput, operation: operation, path: path)
        }
    }

    func open(_ path: String, forWriting: Bool) throws(FileError) {
        try access("open", path: path)
        guard let volume = volume(of: path) else { return }
        if forWriting, volume.isReadOnly { throw FileError(.readOnly, operation: "open", path: path) }
        if let suffix = volume.unopenableSuffix, path.hasSuffix(suffix) {
            throw FileError(.notPermitted, operation: "open", path: path)
        }
    }

    func read(_ operation: String, path: String) throws(FileError) {
        try access(operation, path: path)
        if volume(of: path)?.failsReads == true { throw FileError(.inputOutput, operation: operation, path: path) }
    }

    /// A change to directory entries.
    func change(_ operation: String, path: String) throws(FileError) {
        try count(operation, path: path)
        try access(operation, path: path)
        if volume(of: path)?.isReadOnly == true { throw FileError(.readOnly, operation: operation, path: path) }
        if hang?.blocksWrites == true { stallThread(path) }
    }

    func write(_ operation: String, path: String) throws(FileError) {
        try change(operation, path: path)
        if volume(of: path)?.failsWrites == true { throw FileError(.inputOutput, operation: operation, path: path) }
    }

    func sync(_ operation: String, path: String) throws(FileError) {
        try count(operation, path: path)
        slowDown(path)
        if volume(of: path)?.rejectsSyncs == true { throw FileError(.notSynced, operation: operation, path: path) }
    }

    /// A sync of everything on the disk of `path`; `drop` if it fails.
    func syncAll(_ path: String, drop: () -> Void) throws(FileError) {
        try count("syncfs", path: path)
        slowDown(path)
        guard volume(of: path)?.rejectsSyncs == true else { return }
        drop()
        throw FileError(.notSynced, operation: "syncfs", path: path)
    }

    private func stallThread(_ path: String) {
        guard let hang, remainingHang(of: path) > 0 else { return }
        if let duration = simulator.jobDuration {
            simulator.jobDuration = max(duration, remainingHang())
        } else {
            simulator.running?.blockedUntil = hang.until
        }
    }

    private func slowDown(_ path: String) {
        stallThread(path)
        guard let duration = simulator.jobDuration, let volume = volume(of: path) else { return }
        simulator.jobDuration = max(duration, volume.syncDuration)
    }

    private func count(_ operation: String, path: String) throws(FileError) {
        if hasCrashed { throw FileError(.inputOutput, operation: operation, path: path) }
        operations += 1
        guard crashes?(operation, path) == true else { return }
        hasCrashed = true
        throw FileError(.inputOutput, operation: operation, path: path)
    }
}
