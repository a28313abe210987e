// Extracts the data points for the console's activity charts from a metrics snapshot.

import AdminClient
import Basics
import ClientCore
import Console
import Monitoring

extension ActivityHistory {
    func add(_ families: [MetricFamily], at time: Timestamp) {
        func sum(_ name: String) -> Double {
            families.first { $0.name == name }?.samples.reduce(0) { $0 + (Double($1.value) ?? 0) } ?? 0
        }
        let disks = families.first { $0.name == "martlet_folder_disk_bytes" }?.samples ?? []
        let point = ActivityPoint(
            time: time, receivedBytes: sum("martlet_topic_received_bytes_total"),
            sentBytes: sum("martlet_topic_sent_bytes_total"),
            records: sum("martlet_topic_records_total"), lag: sum("martlet_group_lag_records"),
            diskBytes: sum("martlet_log_bytes"), diskSize: disks.count == 1 ? Double(disks[0].value) : nil)
        let lags = (families.first { $0.name == "martlet_group_lag_records" }?.samples ?? []).map { sample in
            (NodeMetric.labels(sample.labels)["group"] ?? "", Double(sample.value) ?? 0)
        }
        add(point, lags: Dictionary(lags, uniquingKeysWith: +))
    }
}
