// What the fuzzers share: the choice of an entry by its name, the way into libFuzzer's loop, and a cursor over an
// input.

import Bytes
import Synchronization

/// Something that decodes or parses, with all that must hold of what it gives. Each run fuzzes one, on a corpus of its
/// own.
package struct Entry: Sendable {
    package var name: String
    package var run: @Sendable (inout Input) -> Void

    package init(_ name: String, _ run: @escaping @Sendable (inout Input) -> Void) {
        self.name = name
        self.run = run
    }
}

private let chosen = Mutex<Entry?>(nil)

/// SwiftPM names the entry of an executable itself, so libFuzzer's own main is not used.
@_silgen_name("LLVMFuzzerRunDriver")
private func runDriver(
    _ count: UnsafeMutablePointer<CInt>,
    _ arguments: UnsafeMutablePointer<UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>?>,
    _ body: @convention(c) (UnsafePointer<UInt8>?, Int) -> CInt
) -> CInt

/// Takes one input.
@_cdecl("LLVMFuzzerTestOneInput")
public func fuzz(_ start: UnsafePointer<UInt8>?, _ count: Int) -> CInt {
    var input = unsafe Input(start, count)
    chosen.withLock { $0 }?.run(&input)
    return 0
}

/// Hands the loop to libFuzzer for the entry that the first argument names, with the other arguments. Without any it
/// prints the names of all entries.
package func drive(_ entries: [Entry]) {
    let names = CommandLine.arguments.dropFirst()
    guard let name = names.first else { return print(entries.map(\.name).joined(separator: "\n")) }
    guard let entry = entries.first(where: { $0.name == name }) else { fatalError("no entry is called \(name)") }
    chosen.withLock { $0 = entry }
    // Safety: the process's own arguments, which live as long as it does; the name takes the place of the program's.
    var count = CommandLine.argc - 1
    var arguments: UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>? = unsafe CommandLine.unsafeArgv + 1
    _ = unsafe runDriver(&count, &arguments) { unsafe fuzz($0, $1) }
}

/// An input, eaten from the front.
package struct Input {
    package private(set) var rest: ArraySlice<UInt8>

    /// The `count` bytes from `start` on, which must live during the call.
    package init(_ start: UnsafePointer<UInt8>?, _ count: Int) {
        // Safety: libFuzzer gives so many bytes that live during the call; they are copied.
        rest = unsafe Array(UnsafeBufferPointer(start: start, count: count))[...]
    }

    /// The next byte, 0 behind the end.
    package mutating func byte() -> UInt8 { rest.popFirst() ?? 0 }

    /// A number below `count`.
    package mutating func choice(_ count: Int) -> Int { Int(byte()) % count }

    /// A number below `count`, of two bytes.
    package mutating func wideChoice(_ count: Int) -> Int { (Int(byte()) << 8 | Int(byte())) % count }

    /// The next bytes, as many as two bytes before them say.
    package mutating func part() -> [UInt8] {
        let count = Int(byte()) << 8 | Int(byte())
        defer { rest = rest.dropFirst(count) }
        return Array(rest.prefix(count))
    }

    /// All that is left.
    package mutating func all() -> [UInt8] {
        defer { rest = [] }
        return Array(rest)
    }

    package mutating func text() -> String { String(decoding: all(), as: UTF8.self) }
}
