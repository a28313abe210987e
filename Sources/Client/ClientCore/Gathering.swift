// Runs an operation for several brokers or partitions at once, and joins the results in the order of their arrival.

/// Calls `completion` when the operations for all `parts` have ended; at once if there are no parts.
package func gather<Part, Item>(
    _ parts: some Collection<Part>, completion: @escaping ([Item]) -> Void,
    operation: (Part, @escaping ([Item]) -> Void) -> Void
) {
    guard !parts.isEmpty else { return completion([]) }
    var missing = parts.count
    var found: [Item] = []
    for part in parts {
        operation(part) { items in
            found += items
            missing -= 1
            if missing == 0 { completion(found) }
        }
    }
}

/// Gathers the results of operations that must all succeed. When all have ended, `completion` gets their items or the
/// first error.
package func gatherAll<Part, Item>(
    _ parts: some Collection<Part>, completion: @escaping ResultHandler<[Item]>,
    operation: (Part, @escaping ResultHandler<[Item]>) -> Void
) {
    let join = { (results: [Result<[Item], ClientError>]) in
        for case .failure(let error) in results { return completion(.failure(error)) }
        completion(.success(results.flatMap { (try? $0.get()) ?? [] }))
    }
    gather(parts, completion: join) { part, done in operation(part) { done([$0]) } }
}

/// Returns a handler that sorts the items of a result for `completion`.
package func sorting<Item>(by key: @escaping (Item) -> some Comparable, completion: @escaping ResultHandler<[Item]>)
    -> ResultHandler<
        [Item]
    >
{
    { result in completion(result.map { items in items.sorted { key($0) < key($1) } }) }
}
