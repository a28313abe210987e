// Fault injection for `VirtualDisk`: failing or full volumes, and a crash or power loss in a chosen system call.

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
        var failsWrites = false
        var failsReads = false
        var failsSyncs = false
        /// The duration of a thread pool job that syncs on this volume, in nanoseconds.
        var syncDuration: Int64 = 0

        init(_ path: String) { self.path = path }

        var isHealthy: Bool {
            capacity == nil && size == nil && !failsWrites && !failsReads && !failsSyncs && syncDuration == 0
        }
    }

    private(set) var volumes: [Volume] = []
    private let simulator: Simulator
    /// The number of mutating operations so far.
    private(set) var operations = 0
    /// The operation at which to crash, and the action that replaces it. All later operations fail until `clearCrash`.
    private var crash: (at: Int, action: () -> Void)?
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

    /// Clears all volume faults.
    func repair() { volumes = [] }

    /// Calls `action` in place of the change with this number.
    func crash(at operation: Int, action: @escaping () -> Void) { crash = (operation, action) }

    /// The process is gone; the next one finds the disk as it is.
    func clearCrash() {
        crash = nil
        hasCrashed = false
    }

    // MARK: Operations

    func access(_ operation: String, path: String) throws(FileError) {
        if hasCrashed { throw FileError(.inputOutput, operation: operation, path: path) }
    }

    func read(_ operation: String, path: String) throws(FileError) {
        try access(operation, path: path)
        if volume(of: path)?.failsReads == true { throw FileError(.inputOutput, operation: operation, path: path) }
    }

    /// A change to directory entries.
    func change(_ operation: String, path: String) throws(FileError) { try count(operation, path: path) }

    func write(_ operation: String, path: String) throws(FileError) {
        try count(operation, path: path)
        if volume(of: path)?.failsWrites == true { throw FileError(.inputOutput, operation: operation, path: path) }
    }

    func sync(_ operation: String, path: String) throws(FileError) {
        try count(operation, path: path)
        slowDown(path)
        if volume(of: path)?.failsSyncs == true { throw FileError(.notSynced, operation: operation, path: path) }
    }

    /// A sync of everything on the disk of `path`; `drop` if it fails.
    func syncAll(_ path: String, drop: () -> Void) throws(FileError) {
        try count("syncfs", path: path)
        slowDown(path)
        guard volume(of: path)?.failsSyncs == true else { return }
        drop()
        throw FileError(.notSynced, operation: "syncfs", path: path)
    }

    private func slowDown(_ path: String) {
        guard let duration = simulator.jobDuration, let volume = volume(of: path) else { return }
        simulator.jobDuration = max(duration, volume.syncDuration)
    }

    private func count(_ operation: String, path: String) throws(FileError) {
        try access(operation, path: path)
        operations += 1
        guard let crash, operations == crash.at else { return }
        hasCrashed = true
        crash.action()
        throw FileError(.inputOutput, operation: operation, path: path)
    }
}
