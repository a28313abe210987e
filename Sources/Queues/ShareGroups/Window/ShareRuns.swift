// A share partition's in-flight records, as contiguous runs of equal state. To avoid full scans, the runs are kept in
// small pages, the counts are running sums, and a segment tree over the pages finds dirty runs, deliverable runs and
// the next deadline.

import Basics

struct ShareRuns: Sendable {
    private static let maxRunsPerPage = 24

    private struct Page: Sendable {
        /// Never empty. Runs are contiguous, even across pages, and adjacent runs have different states.
        var runs: [ShareRun]
        var summary = RunSummary()

        var last: Int64 { runs[runs.count - 1].last }

        mutating func summarize() {
            summary = RunSummary()
            for index in 0..<runs.count { summary = summary + RunSummary(runs[index].status) }
        }
    }

    private var pages: [Page] = []
    /// The segment tree. Node `i` summarizes nodes `2 * i` and `2 * i + 1`, the root is node 1, and the second half
    /// holds one leaf per page.
    private var tree = [RunSummary(), RunSummary()]
    private(set) var counts = ShareCounts()

    /// The offset of the last record; nil if there is none.
    var last: Int64? { pages.isEmpty ? nil : pages[pages.count - 1].last }
    var deadline: Instant { tree[1].deadline }
    /// The number of runs, not records. Takes time linear in the number of pages.
    var count: Int { pages.reduce(0) { $0 + $1.runs.count } }

    // MARK: Search

    /// Returns the run that contains `offset`, or the first one after it.
    func run(from offset: Int64) -> ShareRun? {
        let page = page(of: offset)
        return page < pages.count ? pages[page].runs[index(of: offset, in: page)] : nil
    }

    /// Returns the first run of this kind at or after `offset`.
    func first(_ kind: RunSummary.Kinds, from offset: Int64 = .min) -> ShareRun? {
        var next = page(of: offset)
        while let page = firstPage(from: next, where: { $0.kinds.contains(kind) }) {
            for index in index(of: offset, in: page)..<pages[page].runs.count
            where RunSummary(pages[page].runs[index].status).kinds.contains(kind) {
                return pages[page].runs[index]
            }
            next = page + 1
        }
        return nil
    }

    /// All runs of this kind, in order.
    func all(_ kind: RunSummary.Kinds) -> some Sequence<ShareRun> {
        sequence(state: Int64.min) { next in
            let run = first(kind, from: next)
            if let run { next = run.last + 1 }
            return run
        }
    }

    /// Returns the page that contains `offset`, or the first one after it.
    private func page(of offset: Int64) -> Int {
        var low = 0
        var high = pages.count
        while low < high {
            let middle = (low + high) / 2
            if pages[middle].last < offset { low = middle + 1 } else { high = middle }
        }
        return low
    }

    private func index(of offset: Int64, in page: Int) -> Int {
        var low = 0
        var high = pages[page].runs.count
        while low < high {
            let middle = (low + high) / 2
            if pages[page].runs[middle].last < offset { low = middle + 1 } else { high = middle }
        }
        return low
    }

    /// `matches` must hold for a combined summary if and only if it holds for one of its parts.
    private func firstPage(from page: Int, where matches: (RunSummary) -> Bool) -> Int? {
        guard page < pages.count, matches(tree[1]) else { return nil }
        let leaves = tree.count / 2
        var node = page == 0 ? 1 : leaves + page
        while true {
            if matches(tree[node]) {
                guard node < leaves else { return node - leaves < pages.count ? node - leaves : nil }
                node *= 2
            } else {
                while node & 1 == 1 { node /= 2 }
                guard node > 0 else { return nil }
                node += 1
            }
        }
    }

    // MARK: Changes

    /// The run must directly follow the last one.
    mutating func append(_ run: ShareRun) {
        counts.add(run.count, status: run.status)
        if pages.isEmpty { pages.append(Page(runs: [])) }
        ShareRuns.append(run, to: &pages[pages.count - 1].runs)
        rebalance(pages.count - 1)
    }

    private static func append(_ run: ShareRun, to runs: inout [ShareRun]) {
        precondition(run.first <= run.last, "a run must not be empty")
        precondition(runs.isEmpty || runs[runs.count - 1].last + 1 == run.first, "runs must be contiguous")
        if !runs.isEmpty, runs[runs.count - 1].status == run.status {
            runs[runs.count - 1].last = run.last
        } else {
            runs.append(run)
        }
    }

    /// Removes the leading runs that match, and returns their end offset.
    mutating func removeFirst(while isRemoved: (InFlightState) -> Bool) -> Int64? {
        var end: Int64?
        var emptiedPageCount = 0
        while emptiedPageCount < pages.count {
            let count = pages[emptiedPageCount].runs.prefix { isRemoved($0.status) }.count
            for run in pages[emptiedPageCount].runs[..<count] {
                counts.add(-run.count, status: run.status)
                end = run.last + 1
            }
            guard count == pages[emptiedPageCount].runs.count else {
                pages[emptiedPageCount].runs.removeFirst(count)
                break
            }
            emptiedPageCount += 1
        }
        guard end != nil else { return nil }
        if emptiedPageCount > 0 {
            pages.removeFirst(emptiedPageCount)
            buildTree()
        }
        if !pages.isEmpty { rebalance(0) }
        return end
    }

    /// Modifies all runs of this kind, in offset order.
    mutating func changeAll(_ kind: RunSummary.Kinds, change: (inout ShareRun) -> Void) {
        changeAll(where: { $0.kinds.contains(kind) }, change: change)
    }

    /// Modifies all runs whose deadline has passed.
    mutating func changeAll(dueAt now: Instant, change: (inout ShareRun) -> Void) {
        changeAll(where: { $0.deadline <= now }, change: change)
    }

    private mutating func changeAll(where matches: (RunSummary) -> Bool, change: (inout ShareRun) -> Void) {
        var next = Int64.min
        while matches(tree[1]), let page = firstPage(from: page(of: next), where: matches) {
            var needsMerge = false
            for index in index(of: next, in: page)..<pages[page].runs.count {
                var run = pages[page].runs[index]
                guard matches(RunSummary(run.status)) else { continue }
                counts.add(-run.count, status: run.status)
                change(&run)
                counts.add(run.count, status: run.status)
                pages[page].runs[index] = run
                needsMerge =
                    needsMerge || hasSameStateAsNext(index - 1, in: page) || hasSameStateAsNext(index, in: page)
            }
            next = pages[page].last + 1
            if needsMerge { pages[page].runs = joined(page...page) }
            rebalance(page)
        }
    }

    /// Modifies the records in the ranges of `items`, which must be ascending and disjoint. Offsets outside the window
    /// are ignored.
    mutating func change<Item>(
        _ items: [Item], range: (Item) -> ClosedRange<Int64>, change: (inout InFlightState, Item) -> Void
    ) {
        // `next` is the first unprocessed item, and `from` the first unprocessed offset.
        var next = 0
        var from = Int64.min
        while next < items.count {
            let page = page(of: max(from, range(items[next]).lowerBound))
            guard page < pages.count else { break }
            // Include the neighbors on both sides, which may merge with the modified runs.
            let start = max(0, index(of: max(from, range(items[next]).lowerBound), in: page) - 1)
            var end = start
            var changed: [ShareRun] = []
            while end < pages[page].runs.count {
                let run = pages[page].runs[end]
                let isPastLastItem = next == items.count
                counts.add(-run.count, status: run.status)
                ShareRuns.split(
                    run, items: items, next: &next, range: { max(from, range($0).lowerBound)...range($0).upperBound },
                    change: change, into: &changed)
                end += 1
                if isPastLastItem { break }
            }
            for run in changed { counts.add(run.count, status: run.status) }
            pages[page].runs.replaceSubrange(start..<end, with: changed)
            from = pages[page].last + 1
            rebalance(page)
        }
    }

    /// Appends `run` to `changed`, split wherever the items from `next` on modify it.
    private static func split<Item>(
        _ run: ShareRun, items: [Item], next: inout Int, range: (Item) -> ClosedRange<Int64>,
        change: (inout InFlightState, Item) -> Void, into changed: inout [ShareRun]
    ) {
        var rest = run
        while next < items.count {
            let itemRange = range(items[next])
            guard itemRange.lowerBound <= rest.last else { break }
            if rest.first < itemRange.lowerBound {
                append(ShareRun(first: rest.first, last: itemRange.lowerBound - 1, status: rest.status), to: &changed)
                rest.first = itemRange.lowerBound
            }
            let last = min(rest.last, itemRange.upperBound)
            if last >= rest.first {
                var part = ShareRun(first: rest.first, last: last, status: rest.status)
                change(&part.status, items[next])
                append(part, to: &changed)
                rest.first = last + 1
            }
            guard itemRange.upperBound <= rest.last else { break }
            next += 1
            if rest.first > rest.last { return }
        }
        if rest.first <= rest.last { append(rest, to: &changed) }
    }

    // MARK: Pages

    /// Merges or splits a modified page as needed, and updates the tree.
    private mutating func rebalance(_ page: Int) {
        let low = page > 0 && shouldMergeWithNext(page - 1) ? page - 1 : page
        let high = page + 1 < pages.count && shouldMergeWithNext(page) ? page + 1 : page
        guard low < high || pages[page].runs.count > ShareRuns.maxRunsPerPage else { return updateTree(page) }
        let runs = joined(low...high)
        let count = (runs.count + ShareRuns.maxRunsPerPage - 1) / ShareRuns.maxRunsPerPage
        var parts = (0..<count).map { Page(runs: Array(runs[$0 * runs.count / count..<($0 + 1) * runs.count / count])) }
        for index in parts.indices { parts[index].summarize() }
        pages.replaceSubrange(low...high, with: parts)
        guard count == high - low + 1 else { return buildTree() }
        for page in low...high { updateTree(page) }
    }

    /// Whether the run at `index` and its successor in the page have equal state.
    private func hasSameStateAsNext(_ index: Int, in page: Int) -> Bool {
        index >= 0 && index + 1 < pages[page].runs.count
            && pages[page].runs[index].status == pages[page].runs[index + 1].status
    }

    private func shouldMergeWithNext(_ page: Int) -> Bool {
        let count = pages[page].runs.count
        return count + pages[page + 1].runs.count <= ShareRuns.maxRunsPerPage / 2
            || pages[page].runs[count - 1].status == pages[page + 1].runs[0].status
    }

    private func joined(_ range: ClosedRange<Int>) -> [ShareRun] {
        var runs: [ShareRun] = []
        runs.reserveCapacity(range.reduce(0) { $0 + pages[$1].runs.count })
        for page in pages[range] { for run in page.runs { ShareRuns.append(run, to: &runs) } }
        return runs
    }

    private mutating func updateTree(_ page: Int) {
        pages[page].summarize()
        var node = tree.count / 2 + page
        tree[node] = pages[page].summary
        while node > 1 {
            node /= 2
            tree[node] = tree[2 * node] + tree[2 * node + 1]
        }
    }

    /// Call when the number of pages has changed.
    private mutating func buildTree() {
        var leaves = 1
        while leaves < pages.count { leaves *= 2 }
        if tree.count != 2 * leaves { tree = Array(repeating: RunSummary(), count: 2 * leaves) }
        for page in 0..<leaves { tree[leaves + page] = page < pages.count ? pages[page].summary : RunSummary() }
        for node in (1..<leaves).reversed() { tree[node] = tree[2 * node] + tree[2 * node + 1] }
    }
}
