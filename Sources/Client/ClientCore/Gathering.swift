// Joins and sorts the results of requests to several brokers or partitions.

import Basics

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
    gather(parts, operation: operation, completion: join)
}

/// Returns a handler that sorts the items of a result for `completion`.
package func sorting<Item>(by key: @escaping (Item) -> some Comparable, completion: @escaping ResultHandler<[Item]>)
    -> ResultHandler<[Item]>
{
    { result in completion(result.map { items in items.sorted { key($0) < key($1) } }) }
}
