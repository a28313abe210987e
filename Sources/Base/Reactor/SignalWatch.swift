// Signals of the process as events of a loop: the signal handler writes the number to a pipe, which the loop reads.

import CLinux
import Environment
import Glibc

/// The signals that a server handles.
package enum ProcessSignal: Hashable, Sendable, CaseIterable {
    case terminate
    case interrupt
    case hangUp

    var number: Int32 {
        switch self {
        case .terminate: SIGTERM
        case .interrupt: SIGINT
        case .hangUp: SIGHUP
        }
    }
}

/// Used only on the loop's thread after `begin`. Earlier signals stay in the pipe until then.
final class SignalWatch: EventSource {
    private let reading: Descriptor
    private let writing: Descriptor
    private let action: @Sendable (ProcessSignal) -> Void

    /// Sets the signal handlers. Only one object in a process may do so.
    init(_ action: @escaping @Sendable (ProcessSignal) -> Void) throws(NetworkError) {
        var ends: (Int32, Int32) = (-1, -1)
        let result = unsafe withUnsafeMutableBytes(of: &ends) { bytes in
            // Safety: the two numbers are adjacent.
            unsafe martlet_signal_pipe(bytes.baseAddress?.assumingMemoryBound(to: Int32.self))
        }
        guard result >= 0 else { throw NetworkError(errno: -result, operation: "pipe2") }
        reading = Descriptor(ends.0)
        writing = Descriptor(ends.1)
        self.action = action
        for signal in ProcessSignal.allCases { _ = martlet_signal_route(signal.number, writing.raw) }
    }

    func begin(on loop: RealLoop) throws(NetworkError) { _ = try loop.watch(reading.raw, for: .reading, source: self) }

    func ready(_ readiness: Readiness) {
        while true {
            let number = martlet_signal_next(reading.raw)
            guard number != 0 else { return }
            if let signal = ProcessSignal.allCases.first(where: { $0.number == number }) { action(signal) }
        }
    }

    func loopDidStop() {
        for signal in ProcessSignal.allCases { _ = martlet_signal_route(signal.number, -1) }
    }
}
