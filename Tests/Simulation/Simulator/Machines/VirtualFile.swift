// Files and directories of `VirtualDisk`, with their visible and their durable content.

import Basics
import Bytes
import Environment

/// Content of a file, whatever its name.
final class Inode {
    private(set) var content: [UInt8] = []
    private var synced: [UInt8] = []
    /// Changes since the last sync, in order.
    private var pending: [Change] = []
    private var hasUnreportedError = false
    /// Wall-clock milliseconds of the last change.
    fileprivate(set) var modified: Int64
    private let simulator: Simulator
    private var pressure: SeededRandom

    init(_ simulator: Simulator) {
        self.simulator = simulator
        pressure = SeededRandom(seed: simulator.seed)
        modified = VirtualClock(simulator: simulator).wallClock.milliseconds
    }

    enum Change {
        case write(position: Int, bytes: [UInt8])
        case truncate(Int)
    }

    private func apply(_ change: Change, to target: inout [UInt8]) {
        switch change {
        case .write(let position, let bytes):
            if target.count < position { target += [UInt8](repeating: 0, count: position - target.count) }
            let end = min(target.count, position + bytes.count)
            target.replaceSubrange(position..<end, with: bytes)
        case .truncate(let size):
            if size < target.count {
                target.removeLast(target.count - size)
            } else {
                target += [UInt8](repeating: 0, count: size - target.count)
            }
        }
    }

    func change(_ change: Change) {
        apply(change, to: &content)
        pending.append(change)
        modified = VirtualClock(simulator: simulator).wallClock.milliseconds
    }

    func sync() {
        for change in pending { apply(change, to: &synced) }
        pending = []
    }

    /// Simulates page cache pressure. Uses a separate random stream, so that the query does not affect the rest of the
    /// run.
    func isResident() -> Bool { Int.random(in: 0..<100, using: &pressure) < 70 }

    /// Simulates a failed sync: the kernel marks the pages clean, and they never reach the disk. Truncations are not
    /// page writes, so they stay pending.
    func drop() { pending.removeAll { if case .write = $0 { true } else { false } } }

    /// Like `drop`, but no process has seen the error yet. Returns whether any data was dropped.
    func failWriteback() -> Bool {
        let count = pending.count
        drop()
        guard pending.count < count else { return false }
        hasUnreportedError = true
        return true
    }

    /// Throws once after `failWriteback`.
    fileprivate func reportError(_ operation: String, path: String) throws(FileError) {
        guard hasUnreportedError else { return }
        hasUnreportedError = false
        throw FileError(.notSynced, operation: operation, path: path)
    }

    /// Other content, all of it durable.
    func replace(with bytes: [UInt8]) {
        content = bytes
        synced = bytes
        pending = []
        hasUnreportedError = false
    }

    /// Keeps the synced content and a random prefix of the pending changes.
    func cutPower(_ simulator: Simulator) {
        var kept = synced
        let count = pending.isEmpty ? 0 : simulator.number(in: 0...pending.count)
        for (index, change) in pending.prefix(count).enumerated() {
            if index == count - 1, case .write(let position, let bytes) = change, simulator.chance(50) {
                // Torn: a part was written. The rest keeps its old content, which is zeros if only the file's new size
                // became durable.
                let part = Array(bytes.prefix(simulator.number(in: 0...bytes.count)))
                apply(.write(position: position, bytes: part), to: &kept)
                if simulator.chance(50) { apply(.truncate(max(kept.count, position + bytes.count)), to: &kept) }
            } else {
                apply(change, to: &kept)
            }
        }
        replace(with: kept)
    }
}

/// The entries of a directory.
final class Directory {
    enum Node {
        case file(Inode)
        case directory(Directory)
    }

    private(set) var nodes: [String: Node] = [:]
    private var durable: [String: Node] = [:]
    /// Changes since the last sync; the parts of one happen together.
    private var pending: [[(name: String, node: Node?)]] = []

    func change(_ change: [(name: String, node: Node?)]) {
        for (name, node) in change { nodes[name] = node }
        pending.append(change)
    }

    func sync() {
        durable = nodes
        pending = []
    }

    private var sorted: [(name: String, node: Node)] { nodes.sorted { $0.key < $1.key }.map { ($0.key, $0.value) } }

    func cutPower(_ simulator: Simulator) {
        let count = pending.isEmpty ? 0 : simulator.number(in: 0...pending.count)
        for change in pending.prefix(count) {
            for (name, node) in change { durable[name] = node }
        }
        nodes = durable
        pending = []
        for (_, node) in sorted {
            switch node {
            case .file(let inode): inode.cutPower(simulator)
            case .directory(let directory): directory.cutPower(simulator)
            }
        }
    }

    private func each(_ file: (Inode) -> Void, directory: (Directory) -> Void) {
        for (_, node) in sorted {
            switch node {
            case .file(let inode): file(inode)
            case .directory(let inner): directory(inner)
            }
        }
    }

    /// Makes everything below durable.
    func syncAll() {
        sync()
        each({ $0.sync() }, directory: { $0.syncAll() })
    }

    /// Forgets all unsynced data below.
    func drop() { each({ $0.drop() }, directory: { $0.drop() }) }

    /// Returns whether any file below had unsynced data.
    func failWriteback() -> Bool {
        var results: [Bool] = []
        each({ results.append($0.failWriteback()) }, directory: { results.append($0.failWriteback()) })
        return results.contains(true)
    }

    func copy(in simulator: Simulator) -> Directory {
        let copy = Directory()
        for (name, node) in sorted {
            switch node {
            case .file(let inode):
                let twin = Inode(simulator)
                twin.replace(with: inode.content)
                twin.modified = inode.modified
                copy.nodes[name] = .file(twin)
            case .directory(let directory): copy.nodes[name] = .directory(directory.copy(in: simulator))
            }
        }
        copy.sync()
        return copy
    }

    func content(of name: String) -> [UInt8]? { if case .file(let inode)? = nodes[name] { inode.content } else { nil } }

    func paths(below path: String) -> [String] {
        sorted.flatMap { name, node in
            if case .directory(let directory) = node { return directory.paths(below: path + "/" + name) }
            return [path + "/" + name]
        }
    }

    var byteCount: Int {
        var count = 0
        each({ count += $0.content.count }, directory: { count += $0.byteCount })
        return count
    }
}

/// Proof of `@unchecked Sendable`: as for `Simulator`.
final class VirtualFile: File, @unchecked Sendable {
    let path: String
    let inode: Inode
    private let disk: VirtualDisk

    init(_ path: String, inode: Inode, disk: VirtualDisk) {
        self.path = path
        self.inode = inode
        self.disk = disk
    }

    func size() throws(FileError) -> Int {
        try disk.faults.access("fstat", path: path)
        return inode.content.count
    }

    func read(at position: Int, count: Int) throws(FileError) -> ByteSlice {
        try disk.faults.read("pread", path: path)
        let start = min(position, inode.content.count)
        return ByteSlice(Array(inode.content[start..<min(start + max(0, count), inode.content.count)]))
    }

    func write(_ slices: [ByteSlice], at position: Int) throws(FileError) {
        if disk.faults.hasCrashed { throw FileError(.inputOutput, operation: "pwritev", path: path) }
        let bytes = slices.flatMap(\.array)
        do throws(FileError) {
            try disk.faults.write("pwritev", path: path)
        } catch {
            guard error.kind != .readOnly else { throw error }
            // A part of it may have been written, whatever ended it.
            put(Array(bytes.prefix(disk.simulator.number(in: 0...bytes.count))), at: position)
            throw error
        }
        let fresh = position + bytes.count - inode.content.count
        if fresh > 0, let freeBytes = disk.freeBytes(path), freeBytes < fresh {
            put(Array(bytes.prefix(max(0, bytes.count - (fresh - max(0, freeBytes))))), at: position)
            throw FileError(.noSpace, operation: "pwritev", path: path)
        }
        var at = position
        for slice in slices {
            put(slice.array, at: at)
            at += slice.count
        }
        disk.observer?.wrote(bytes, to: path)
    }

    private func put(_ bytes: [UInt8], at position: Int) {
        guard !bytes.isEmpty else { return }
        inode.change(.write(position: position, bytes: bytes))
        inode.modified += disk.wallClockJump
    }

    func sync() throws(FileError) {
        do throws(FileError) {
            try disk.faults.sync("fdatasync", path: path)
        } catch {
            if error.kind == .notSynced {
                inode.drop()
                disk.recordFailedSync(of: path)
            }
            throw error
        }
        inode.sync()
        try inode.reportError("fdatasync", path: path)
        disk.observer?.synced(path)
    }

    func awaitWriteback(_ range: Range<Int>) throws(FileError) {
        // Only the first report is modeled, so this is faithful if the caller then takes the directory offline or
        // opens the file again.
        try inode.reportError("sync_file_range", path: path)
    }

    func truncate(to size: Int) throws(FileError) {
        try disk.faults.write("ftruncate", path: path)
        inode.change(.truncate(size))
    }

    func mapping(count: Int) throws(FileError) -> any FileMapping { VirtualWindow(self, count: count) }
    func willNeed(_ range: Range<Int>) {}

    /// Whether a region of the file could be sent.
    var canBeSent: Bool { disk.faults.volume(of: path).map { !$0.failsReads && !$0.isDead } ?? true }
}

final class VirtualWindow: FileMapping {
    let count: Int
    private let file: VirtualFile

    init(_ file: VirtualFile, count: Int) {
        self.file = file
        self.count = count
    }

    private func bytes(at position: Int, length: Int) throws(FileError) -> ByteSlice {
        let slice = try file.read(at: position, count: length)
        guard slice.count == length else { throw FileError(.inputOutput, operation: "read mapping", path: file.path) }
        return slice
    }

    func copy(at position: Int, count: Int, into memory: Memory) throws(FileError) {
        memory.copy(try bytes(at: position, length: count), to: 0)
    }

    func loadUInt64(at position: Int) throws(FileError) -> UInt64 {
        try bytes(at: position, length: MemoryLayout<UInt64>.size).load(UInt64.self, at: 0)
    }

    func isResident(_ range: Range<Int>) -> Bool { file.inode.isResident() }
}
