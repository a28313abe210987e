// Epoch values for incremental fetch sessions (KIP-227), used by both followers and leaders.

/// Epochs of the requests in a session.
package enum FetchSessionEpoch {
    /// Opens a session.
    package static let initial: Int32 = 0
    /// Closes the session, or fetches without one.
    package static let final: Int32 = -1

    /// The epoch after `epoch`; it wraps to 1.
    package static func next(_ epoch: Int32) -> Int32 { epoch < 0 ? final : epoch == .max ? 1 : epoch + 1 }
}
