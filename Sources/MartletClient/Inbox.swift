// A queue from the event loop to the task that reads, with the end of the stream or its error. At most one task waits at a time.

import Synchronization

package final class Inbox<Element: Sendable>: Sendable {
    private enum End { case over, failed(ClusterError) }

    private struct State {
        var elements: [Element] = []
        var end: End?
        var waiter: CheckedContinuation<Void, Never>?
    }

    private let state = Mutex(State())

    package init() {}

    package func put(_ element: Element) { put(element, before: { _ in false }) }

    /// Inserts an element before the first element for which `canWait` returns true.
    func put(_ element: Element, before canWait: (Element) -> Bool) {
        state.withLock { state in
            let place = state.elements.firstIndex(where: canWait) ?? state.elements.endIndex
            state.elements.insert(element, at: place)
        }
        wake()
    }

    /// Ends the stream. The reader gets the remaining elements first, and then `error` if there is one. Later calls change
    /// nothing but the elements.
    func end(_ error: ClusterError? = nil, dropsRest: Bool = false) {
        state.withLock { state in
            if state.end == nil { state.end = error.map { .failed($0) } ?? .over }
            if dropsRest { state.elements = [] }
        }
        wake()
    }

    /// Removes the elements for which `isUnwanted` returns true, and returns them.
    package func remove(where isUnwanted: (Element) -> Bool) -> [Element] {
        state.withLock { state in
            let removed = state.elements.filter(isUnwanted)
            state.elements.removeAll(where: isUnwanted)
            return removed
        }
    }

    func contains(where predicate: (Element) -> Bool) -> Bool { state.withLock { $0.elements.contains(where: predicate) } }

    private func wake() {
        let waiter = state.withLock { state in
            defer { state.waiter = nil }
            return state.waiter
        }
        waiter?.resume()
    }

    /// Returns the next element, or nil at the end of the stream and in a cancelled task.
    package func next() async throws(ClusterError) -> Element? {
        while true {
            await waitForChange()
            if Task.isCancelled { return nil }
            let (first, end) = state.withLock { state in
                (state.elements.isEmpty ? nil : state.elements.removeFirst(), state.end)
            }
            if let first { return first }
            switch end {
            // The loop has removed the element before this task ran.
            case nil: continue
            case .over?: return nil
            case .failed(let error)?: throw error
            }
        }
    }

    private func waitForChange() async {
        await withTaskCancellationHandler {
            await withCheckedContinuation { (continuation: CheckedContinuation<Void, Never>) in
                let waits = state.withLock { state in
                    // `onCancel` finds the continuation of a task that is cancelled after this check.
                    guard state.elements.isEmpty, state.end == nil, !Task.isCancelled else { return false }
                    state.waiter = continuation
                    return true
                }
                if !waits { continuation.resume() }
            }
        } onCancel: {
            wake()
        }
    }
}
