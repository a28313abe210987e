// Wakes the pulls that wait for new records. A loop's pulls share one watch on each partition, because removing a watch
// takes time proportional to the partition's watchers.
//
// Owner: the event loop.

import Basics
import Environment
import Partitions

final class RecordWatches {
    struct Watch {
        fileprivate let shared: Shared
        fileprivate let number: Int
    }

    fileprivate final class Shared {
        let replica: Partition
        var token: Partition.WatchToken?
        var actions = SortedDictionary<Int, () -> Void>()

        init(_ replica: Partition) { self.replica = replica }
    }

    private let loop: any EventLoop
    private var watches: [ObjectIdentifier: Shared] = [:]
    private var lastNumber = 0

    init(on loop: any EventLoop) { self.loop = loop }

    /// Runs `action` once, when the high watermark has risen or the replica's role has changed. Returns nil if the high
    /// watermark is already above `offset`.
    func watch(_ replica: Partition, above offset: Offset, action: @escaping () -> Void) -> Watch? {
        guard replica.highWatermark <= offset else { return nil }
        let shared = watches[ObjectIdentifier(replica)] ?? Shared(replica)
        if shared.token == nil {
            let fire = Confined({ self.fire(shared) }, to: loop)
            shared.token = replica.watch(above: offset) { fire.confinement.post { fire.value() } }
            guard shared.token != nil else { return nil }
            watches[ObjectIdentifier(replica)] = shared
        }
        lastNumber += 1
        shared.actions[lastNumber] = action
        return Watch(shared: shared, number: lastNumber)
    }

    func cancel(_ watch: Watch) {
        watch.shared.actions[watch.number] = nil
        guard watch.shared.actions.count == 0, let token = end(watch.shared) else { return }
        watch.shared.replica.unwatch(token)
    }

    private func fire(_ shared: Shared) {
        guard end(shared) != nil else { return }
        for (_, action) in exchange(&shared.actions, with: SortedDictionary()) { action() }
    }

    /// Returns nil if the watch has ended before.
    private func end(_ shared: Shared) -> Partition.WatchToken? {
        guard let token = shared.token.take() else { return nil }
        watches[ObjectIdentifier(shared.replica)] = nil
        return token
    }
}
