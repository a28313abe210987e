// Counts a worker's accepted, released and rejected records, and shows the counts as a progress line on the terminal.

import ClientCore
import CommandKit
import Reactor

struct WorkTally: CustomStringConvertible {
    var accepted = 0
    private var released = 0
    private var rejected = 0
    private let meter = ProgressMeter(isShown: StandardStream.error.isTerminal && !StandardStream.output.isTerminal)

    /// The number of records acknowledged in any way, including released ones.
    var acknowledged: Int { accepted + released + rejected }

    mutating func count(_ type: AcknowledgementType) {
        switch type {
        case .accept: accepted += 1
        case .reject: rejected += 1
        default: released += 1
        }
    }

    func show(running: Int) { meter.update { "\(self), \(running) running" } }
    func clear() { ProgressMeter.clear() }
    func end() { meter.end() }

    var description: String { "\(accepted) accepted, \(released) released, \(rejected) rejected" }
}
