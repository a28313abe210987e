// The limits of free disk space at which producers are throttled or rejected. A plain value.
//
//     free bytes   |<-- refused -->|<--- throttled --->|<-- open
//                  0           reserve             throttle
//
// The metadata log, checkpoints, indexes and deletions may use the reserve. Appends may use a part of it if they lead
// to deletions (`SpacePriority`).

import Basics

/// How much of the reserve an append may use.
package enum SpacePriority: Sendable {
    /// None of it.
    case producer
    /// Half of it: consumers must be able to join their groups, and open transactions must end before their records can
    /// be consumed.
    case coordinator
    /// Seven eighths of it: a queue deletes only records whose acknowledgements are stored.
    case acknowledgement

    /// The bytes that must remain free.
    func floor(ofReserve reserve: Int) -> Int {
        switch self {
        case .producer: reserve
        case .coordinator: reserve / 2
        case .acknowledgement: reserve / 8
        }
    }
}

/// Limits of free space for one disk.
package struct SpaceLimits: Hashable, Sendable {
    package enum Verdict: Hashable, Sendable {
        case open
        /// Produce responses have this throttle time (KIP-219).
        case throttled(Duration)
        case refused
    }

    /// The size of the disk.
    package let total: Int
    /// With fewer free bytes produce requests are rejected.
    package let reserve: Int
    /// With fewer free bytes producers are throttled, the more the closer the reserve is.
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

    /// A change of the free space that counts.
    var step: Int { max(1, (throttle - reserve) / 8) }

    package func verdict(free: Int) -> Verdict {
        if free < reserve { return .refused }
        guard free < throttle else { return .open }
        let span = Double(throttle - reserve)
        let delay = Double(SpaceLimits.maxDelay.wholeMilliseconds) * (Double(throttle - free) / span)
        return .throttled(.milliseconds(max(1, Int64(delay))))
    }
}

extension SpaceLimits.Verdict {
    /// The throttle time of a produce response.
    package var delay: Duration {
        switch self {
        case .open: .zero
        case .throttled(let delay): delay
        case .refused: SpaceLimits.maxDelay
        }
    }
}
