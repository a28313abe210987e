// Lets `martlet topic restore` and `martlet cluster restore` read the bucket through a broker, without their own
// credentials. The resource name is one of:
//
//     clusters                 an entry for each cluster id in the bucket
//     list FOLDER [AFTER]      an entry with the size of each of the next objects, and `more` if the list goes on
//     writers                  the writer IDs that this cluster trusts, in chunks
//     get NAME                 the text of a description, in chunks; never records

import Basics
import Bytes
import ClusterImage
import Configuration
import Environment
import KafkaApi
import KafkaConnection
import KafkaProtocol
import Log
import MetadataService
import ReplicaManagement

enum BucketDiagnostics {

    static func explain(_ names: [String], call: Call, completion: @escaping ([DiagnosticQueries.Result]) -> Void) {
        // Serve only one resource, since a request may name many.
        let prefix = call.shard.node.identity.clusterId + "/"
        if names.first == "writers" {
            var list = BucketResponse()
            let writers = TieringConfiguration.writers(in: call.shard.view.image.configuration(.broker, name: ""))
            list.body = ByteSlice(Array(writers.joined(separator: ",").utf8))
            return completion([DiagnosticRpc.bucket.result(name: "writers", entries: entries(list, skipped: 0))])
        }
        guard let name = names.first, let request = request(name.split(separator: " ").map(String.init), prefix: prefix)
        else {
            return completion([])
        }
        let back = Confined(completion, to: call.loop)
        call.markWaiting()
        call.shard.server.bucket.send(request) { outcome in
            var result = DiagnosticRpc.bucket.result(
                name: name,
                entries: (try? outcome.get()).map { entries($0, skipped: name == "clusters" ? 0 : prefix.count) } ?? [])
            if case .failure(let error) = outcome {
                result.errorCode = error.kind == .notFound ? .resourceNotFound : .policyViolation
                result.errorMessage = "the broker cannot read the bucket: \(error); \(error.remedy)"
            }
            back.confinement.post { [result] in back.value([result]) }
        }
    }

    private static func request(_ tokens: [String], prefix: String) -> BucketRequest? {
        if tokens == ["clusters"] { return .list(prefix: "", byFolders: true) }
        let isPlain = tokens.allSatisfy { $0.utf8.count < 1000 && !$0.contains("..") && !$0.contains("%") }
        guard isPlain, tokens.count >= 2 else { return nil }
        if tokens[0] == "list" {
            return .list(prefix: prefix + tokens[1], after: tokens.count > 2 ? prefix + tokens[2] : "")
        }
        let isDescription = ["owner", "topics/", "cluster/", "offsets/", "writers/"].contains(
            where: tokens[1].hasPrefix)
        return tokens[0] == "get" && isDescription ? .get(prefix + tokens[1]) : nil
    }

    private static func entries(_ response: BucketResponse, skipped: Int) -> [(name: String, value: String)] {
        guard response.body.isEmpty else {
            return DiagnosticRpc.entries(of: response.body.string)
        }
        return response.listed.map { (String($0.name.dropFirst(skipped)), "\($0.size)") }
            + (response.hasMore ? [("more", "")] : [])
    }
}
