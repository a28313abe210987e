// The trie behind the topic and headers indexes. A search visits each node at most once, and only nodes whose path
// matches the message so far.
//
// Nodes refer to each other by ID. Copies of the trie therefore share most of their storage, and nothing is recursive,
// not even deallocation: paths can be thousands of labels long.

import Basics

protocol TrieLabel: Hashable, Sendable {
    /// The approximate heap memory that a node retains for this label.
    var labelBytes: Int { get }
}

struct BindingTrie<Label: TrieLabel, Value: Hashable & Sendable>: Sendable {
    private typealias NodeId = Int

    private struct Node: Sendable {
        /// Most nodes have one child, which needs no dictionary. `children` is nil while this is set.
        var onlyChild: (label: Label, id: NodeId)?
        var children: SharedDictionary<Label, NodeId>?
        /// The values whose path ends here.
        var values = SharedSet<Value>()

        var isEmpty: Bool { onlyChild == nil && children == nil && values.isEmpty }

        func child(_ label: Label) -> NodeId? { onlyChild?.label == label ? onlyChild?.id : children?[label] }

        mutating func addChild(_ id: NodeId, label: Label) {
            if let sibling = onlyChild.take() { children = [sibling.label: sibling.id] }
            if children == nil { onlyChild = (label, id) } else { children?[label] = id }
        }

        mutating func removeChild(_ label: Label) {
            onlyChild = nil
            children?[label] = nil
            if children?.isEmpty == true { children = nil }
        }
    }

    private static var rootId: NodeId { 0 }
    /// A node and its slot in the parent's dictionary.
    private static var nodeBytes: Int { 144 }
    private static var valueBytes: Int { 32 }

    private var nodes: SharedDictionary<NodeId, Node> = [Self.rootId: Node()]
    private var lastId = Self.rootId
    /// Approximate memory use.
    private(set) var memoryBytes = 0

    /// The memory that an insertion takes if it shares no node with other paths.
    static func maxMemoryBytes(of path: [Label]) -> Int { path.reduce(valueBytes) { $0 + nodeBytes + $1.labelBytes } }

    mutating func insert(_ value: Value, at path: [Label]) {
        var id = Self.rootId
        for label in path { id = nodes[id]?.child(label) ?? addNode(under: id, label: label) }
        if nodes[id]?.values.insert(value) == true { memoryBytes += Self.valueBytes }
    }

    private mutating func addNode(under parent: NodeId, label: Label) -> NodeId {
        let id = lastId + 1
        lastId = id
        nodes[id] = Node()
        nodes[parent]?.addChild(id, label: label)
        memoryBytes += Self.nodeBytes + label.labelBytes
        return id
    }

    mutating func remove(_ value: Value, at path: [Label]) {
        var ancestors: [(id: NodeId, label: Label)] = []
        var id = Self.rootId
        for label in path {
            guard let child = nodes[id]?.child(label) else { return }
            ancestors.append((id, label))
            id = child
        }
        guard nodes[id]?.values.remove(value) == true else { return }
        memoryBytes -= Self.valueBytes
        while nodes[id]?.isEmpty == true, let parent = ancestors.popLast() {
            nodes[id] = nil
            nodes[parent.id]?.removeChild(parent.label)
            memoryBytes -= Self.nodeBytes + parent.label.labelBytes
            id = parent.id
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
        var pending = [(Self.rootId, start)]
        while let (id, state) = pending.popLast(), let node = nodes[id] {
            func follow(_ child: NodeId?, input: Input?) {
                steps += 1
                if let child, let input, let next = advance(state, input) { pending.append((child, next)) }
            }
            if let (label, child) = node.onlyChild {
                follow(child, input: inputs[label])
            } else if let children = node.children, children.count <= inputs.count {
                for (label, child) in children { follow(child, input: inputs[label]) }
            } else if let children = node.children {
                for (label, input) in inputs { follow(children[label], input: input) }
            }
            guard !node.values.isEmpty, accepts(state) else { continue }
            steps += node.values.count
            for value in node.values { visit(value) }
        }
        return steps
    }
}
