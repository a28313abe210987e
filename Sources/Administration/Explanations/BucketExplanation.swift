// Lets `martlet topic restore` and `martlet cluster restore` look into the bucket through a broker, so that they need no key of their own. The
// name of the resource is one of:
//
//     clusters                 an entry for each cluster id in the bucket
//     list FOLDER [AFTER]      an entry with the size of each of the next objects, and `more` if the list goes on
//     writers                  the writer IDs that this cluster trusts, in pieces
//     get NAME                 the text of a description, in pieces; never records

import Basics
import Bytes
import Channel
import ClusterImage
import Configuration
import Environment
import Log
import Metadata
import Replicas
import Serving
import WireProtocol

enum BucketExplanation {
    private static let type = DescribeConfigsRequest.bucketType

    static func explain(_ names: [String], _ call: Call, _ completion: @escaping ([Explanations.Result]) -> Void) {
        // One answer only: a request may name many resources.
        let prefix = call.shard.node.identity.clusterId + "/"
        if names.first == "writers" {
            var list = BucketResponse()
            let writers = TieringConfiguration.writers(in: call.shard.view.image.configuration(.broker, ""))
            list.body = ByteSlice(Array(writers.joined(separator: ",").utf8))
            return completion([Explanations.result(type, "writers", entries(list, 0))])
        }
        guard let name = names.first, let request = request(name.split(separator: " ").map(String.init), prefix) else {
            return completion([])
        }
        let back = Confined(completion, to: call.loop)
        call.waitsForOthers()
        call.shard.server.bucket.send(request) { outcome in
            var result = Explanations.result(
                type, name, (try? outcome.get()).map { entries($0, name == "clusters" ? 0 : prefix.count) } ?? [])
            if case .failure(let error) = outcome {
                result.errorCode = error.kind == .notFound ? .resourceNotFound : .policyViolation
                result.errorMessage = "the broker cannot read the bucket: \(error); \(error.remedy)"
            }
            back.confinement.post { [result] in back.value([result]) }
        }
    }

    private static func request(_ words: [String], _ prefix: String) -> BucketRequest? {
        if words == ["clusters"] { return .list(prefix: "", byFolders: true) }
        let isPlain = words.allSatisfy { $0.utf8.count < 1000 && !$0.contains("..") && !$0.contains("%") }
        guard isPlain, words.count >= 2 else { return nil }
        if words[0] == "list" { return .list(prefix: prefix + words[1], after: words.count > 2 ? prefix + words[2] : "") }
        let isDescription = ["owner", "topics/", "cluster/", "offsets/", "writers/"].contains(where: words[1].hasPrefix)
        return words[0] == "get" && isDescription ? .get(prefix + words[1]) : nil
    }

    private static func entries(_ response: BucketResponse, _ skipped: Int) -> [(name: String, value: String)] {
        guard response.body.isEmpty else {
            // Clients sort entries by their names.
            return response.body.string.wirePieces.enumerated().map { ("\(1_000_000 + $0)", $1) }
        }
        return response.listed.map { (String($0.name.dropFirst(skipped)), "\($0.size)") } + (response.hasMore ? [("more", "")] : [])
    }
}
