// The trie behind the topic and headers indexes. A search visits each node at most once, and only nodes whose path
// matches the message so far. Paths can be thousands of labels long, so nothing here is recursive.

protocol TrieLabel: Hashable {
    /// The approximate heap memory that a node retains for this label.
    var labelBytes: Int { get }
}

final class BindingTrie<Label: TrieLabel, Value: Hashable> {
    private final class Node {
        /// Most nodes have one child, which needs no dictionary. `children` is empty while this is set.
        var onlyChild: (label: Label, node: Node)?
        var children: [Label: Node] = [:]
        /// The values whose path ends here.
        var values: Set<Value> = []

        var isEmpty: Bool { onlyChild == nil && children.isEmpty && values.isEmpty }

        func child(_ label: Label) -> Node? { onlyChild?.label == label ? onlyChild?.node : children[label] }

        func addChild(_ label: Label) -> Node {
            let child = Node()
            if let sibling = onlyChild.take() { children[sibling.label] = sibling.node }
            if children.isEmpty { onlyChild = (label, child) } else { children[label] = child }
            return child
        }

        func removeChild(_ label: Label) {
            onlyChild = nil
            children[label] = nil
            // A hash table never shrinks by itself.
            if children.count <= children.capacity / 8 {
                children = Dictionary(uniqueKeysWithValues: children.map { ($0, $1) })
            }
        }

        func removeValue(_ value: Value) -> Bool {
            guard values.remove(value) != nil else { return false }
            if values.count <= values.capacity / 8 { values = Set(Array(values)) }
            return true
        }
    }

    /// A node and its slot in the parent's dictionary.
    private static var nodeBytes: Int { 96 }
    /// A set with one value.
    private static var valueBytes: Int { 112 }

    private let root = Node()
    /// Approximate memory use.
    private(set) var memoryBytes = 0

    deinit {
        var pending = [root]
        while let node = pending.popLast() {
            if let child = node.onlyChild.take() { pending.append(child.node) }
            pending += exchange(&node.children, with: [:]).values
        }
    }

    /// The memory that an insertion takes if it shares no node with other paths.
    static func maxMemoryBytes(of path: [Label]) -> Int { path.reduce(valueBytes) { $0 + nodeBytes + $1.labelBytes } }

    func insert(_ value: Value, at path: [Label]) {
        var node = root
        for label in path {
            if let child = node.child(label) {
                node = child
            } else {
                node = node.addChild(label)
                memoryBytes += Self.nodeBytes + label.labelBytes
            }
        }
        if node.values.insert(value).inserted { memoryBytes += Self.valueBytes }
    }

    func remove(_ value: Value, at path: [Label]) {
        var ancestors: [(node: Node, label: Label)] = []
        var node = root
        for label in path {
            guard let child = node.child(label) else { return }
            ancestors.append((node, label))
            node = child
        }
        guard node.removeValue(value) else { return }
        memoryBytes -= Self.valueBytes
        while node.isEmpty, let parent = ancestors.popLast() {
            parent.node.removeChild(parent.label)
            memoryBytes -= Self.nodeBytes + parent.label.labelBytes
            node = parent.node
        }
    }

    /// Follows the edges whose labels are keys of `inputs`. `advance` returns the state behind an edge, or nil to skip
    /// the subtree. Calls `visit`, in no particular order, for the values of the nodes with an accepted state.
    ///
    /// Returns the number of edges tried plus values visited, which does not depend on the order.
    func search<State, Input>(
        from start: State, inputs: [Label: Input], advance: (State, Input) -> State?, accepts: (State) -> Bool,
        visit: (Value) -> Void
    ) -> Int {
        var steps = 0
        var pending = [(root, start)]
        while let (node, state) = pending.popLast() {
            func follow(_ child: Node?, input: Input?) {
                steps += 1
                if let child, let input, let next = advance(state, input) { pending.append((child, next)) }
            }
            if let (label, child) = node.onlyChild {
                follow(child, input: inputs[label])
            } else if node.children.count <= inputs.count {
                for (label, child) in node.children { follow(child, input: inputs[label]) }
            } else {
                for (label, input) in inputs { follow(node.children[label], input: input) }
            }
            guard !node.values.isEmpty, accepts(state) else { continue }
            steps += node.values.count
            for value in node.values { visit(value) }
        }
        return steps
    }
}
