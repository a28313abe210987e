// Joins and sorts the results of requests to several brokers or partitions.

import Basics

/// Runs `operation` for every part. Once all have completed, passes the concatenated items or the first error to
/// `completion`.
package func gatherAll<Part, Item>(
    _ parts: some Collection<Part>, completion: @escaping ResultHandler<[Item]>,
    operation: (Part, @escaping ResultHandler<[Item]>) -> Void
) {
    var firstError: ClientError?
    gather(parts) { part, done in
        operation(part) { result in
            if case .failure(let error) = result, firstError == nil { firstError = error }
            done((try? result.get()) ?? [])
        }
    } completion: { (items: [[Item]]) in
        completion(firstError.map { .failure($0) } ?? .success(items.flatMap { $0 }))
    }
}

/// Wraps `completion` so that it receives the items sorted by `key`.
package func sorting<Item>(by key: @escaping (Item) -> some Comparable, completion: @escaping ResultHandler<[Item]>)
    -> ResultHandler<[Item]>
{
    { result in completion(result.map { items in items.sorted { key($0) < key($1) } }) }
}
