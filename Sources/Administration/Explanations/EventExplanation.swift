// What has changed in the cluster lately. The entries `event.<number>`, newest first: time in milliseconds since 1970, a word for
// the kind, a detail, the number of things that have changed, the first of them, and the new value of a setting.

import Authorization
import Basics
import Environment
import Metadata
import Replicas
import Serving
import WireProtocol

enum EventExplanation {
    private static let countMax = 300
    private static let subjectsMax = 10

    static func explain(_ names: [String], _ call: Call, _ completion: @escaping ([Explanations.Result]) -> Void) {
        func answer(_ events: [ClusterEvent]) {
            let entries = events.prefix(countMax).enumerated().map { number, event in
                let subjects = event.subjects.prefix(subjectsMax).joined(separator: ", ")
                let parts = [
                    "\(event.time.milliseconds)", event.kind, event.detail, "\(event.subjects.count)", subjects, event.value,
                ]
                return (name: "event.\(number)", value: Explanations.joined(parts))
            }
            completion(names.map { Explanations.result(DescribeConfigsRequest.eventsType, $0, entries) })
        }
        guard let metadata = call.shard.node.metadata else { return answer([]) }
        let image = call.shard.view.image
        let reading = Confined(
            { (reader: ClusterEventReader) in call.runOnPool({ reader.newest(countMax, image) }, then: answer) }, to: call.loop)
        metadata.confinement.post {
            let reader = metadata.value.events
            reading.confinement.post { reading.value(reader) }
        }
    }
}
