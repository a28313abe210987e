// The free disk space thresholds at which producers are throttled or rejected.
//
//     free bytes   |<-- refused -->|<--- throttled --->|<-- open
//                  0           reserve             throttle
//
// The metadata log, checkpoints, indexes and deletions may use the reserve. Appends that lead to deletions may use part
// of it (`SpacePriority`).
//
// `DirectoryHealth` tracks the free space and applies these limits.

import Basics

/// How much of the reserve an append may use.
package enum SpacePriority: Sendable {
    /// May not use the reserve.
    case producer
    /// May use a quarter of the reserve. A recurring job cannot be canceled until its next occurrence is stored, and a
    /// delay log's followers must catch up before a cancellation commits.
    case delayLog
    /// May use three eighths of the reserve, because a queue keeps a message until its dead letter is stored.
    case deadLetter
    /// May use half of the reserve. Consumers must be able to join their groups, and open transactions must complete
    /// before their records can be consumed.
    case coordinator
    /// May use seven eighths of the reserve, because a queue deletes records only after their acknowledgements are
    /// stored.
    case acknowledgement

    /// The bytes that must remain free.
    func minFreeBytes(ofReserve reserve: Int) -> Int {
        switch self {
        case .producer: reserve
        case .delayLog: reserve - reserve / 4
        case .deadLetter: reserve - reserve / 8 * 3
        case .coordinator: reserve / 2
        case .acknowledgement: reserve / 8
        }
    }
}

/// The free space thresholds for one disk.
package struct SpaceLimits: Hashable, Sendable {
    package enum SpaceStatus: Hashable, Sendable {
        case open
        /// Produce responses have this throttle time (KIP-219).
        case throttled(Duration)
        case refused
    }

    /// The size of the disk.
    package let total: Int
    /// Produce requests are rejected below this many free bytes.
    package let reserve: Int
    /// Producers are throttled below this many free bytes. The delay grows linearly as free space approaches the
    /// reserve.
    package let throttle: Int

    /// The longest throttle time.
    package static let maxDelay: Duration = .seconds(1)
    /// The largest default reserve.
    package static let maxReserve = 64 << 20

    /// No limits.
    package static let none = SpaceLimits(total: 0, reserve: 0, throttle: 0)

    /// Limits for a disk of `total` bytes. The default reserve is a twentieth of the disk, at most 64 MiB. The default
    /// throttle limit is twice the reserve.
    package init(total: Int, reserve: Int?, throttle: Int?) {
        self.total = total
        self.reserve = max(0, reserve ?? min(total / 20, SpaceLimits.maxReserve))
        self.throttle = max(self.reserve, throttle ?? (self.reserve > Int.max / 2 ? Int.max : self.reserve * 2))
    }

    /// The limit that a small reserve puts on a queue's segments. A queue frees a segment of a full disk only after the
    /// segment's dead letters are stored in the reserve.
    package var maxQueueSegmentBytes: Int? {
        (1..<SpaceLimits.maxReserve).contains(reserve) ? max(reserve / 4, 256 << 10) : nil
    }

    /// How much free space must grow after a rejection before the disk is no longer reported as full.
    var hysteresisBytes: Int { max(1, (throttle - reserve) / 8) }

    package func status(free: Int) -> SpaceStatus {
        if free < reserve { return .refused }
        guard free < throttle else { return .open }
        let span = Double(throttle - reserve)
        let delay = Double(SpaceLimits.maxDelay.wholeMilliseconds) * (Double(throttle - free) / span)
        return .throttled(.milliseconds(max(1, Int64(delay))))
    }
}

extension SpaceLimits.SpaceStatus {
    /// The throttle time of a produce response.
    package var delay: Duration {
        switch self {
        case .open: .zero
        case .throttled(let delay): delay
        case .refused: SpaceLimits.maxDelay
        }
    }
}
