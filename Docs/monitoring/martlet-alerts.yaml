# Alerts for a Martlet cluster whose nodes Prometheus scrapes as the job "martlet".
groups:
  - name: martlet
    rules:
      - alert: MartletNodeDown
        expr: up{job="martlet"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not respond to scrapes"
          description: "Look at its process and its log. With a second node down, partitions can lose their leaders."
          runbook: "Docs/operations/alerts.md#martletnodedown"
      - alert: MartletPartitionsOffline
        expr: max by (job) (martlet_partitions_offline * on (job, instance) martlet_controller_active) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions have no leader"
          description: "`martlet cluster health` names them. Start the brokers with their replicas."
          runbook: "Docs/operations/alerts.md#martletpartitionsoffline"
      - alert: MartletWritesRefused
        expr: sum by (job) (martlet_partitions_under_min_isr) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions refuse writes with acks=all"
          description: "They have fewer replicas in sync than min.insync.replicas."
          runbook: "Docs/operations/alerts.md#martletwritesrefused"
      - alert: MartletUnderReplicated
        expr: sum by (job) (martlet_partitions_under_replicated) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions have replicas out of sync"
          description: "A broker is down, or its disk or network does not keep up."
          runbook: "Docs/operations/alerts.md#martletunderreplicated"
      - alert: MartletRecordsMissing
        expr: sum by (job, instance) (martlet_log_missing_partitions) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} lacks records of {{ $value }} partitions"
          description: "`martlet cluster health` names the offsets."
          runbook: "Docs/operations/alerts.md#martletrecordsmissing"
      - alert: MartletNoController
        expr: min by (job) (martlet_metadata_lag_seconds) > 10
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No node has heard from an active controller for {{ $value }} seconds"
          description: "Without a majority of the controllers no topic, leader or setting can change."
          runbook: "Docs/operations/alerts.md#martletnocontroller"
      - alert: MartletVoterSilent
        expr: max by (job, voter) (martlet_quorum_voter_silence_seconds) > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The voter {{ $labels.voter }} does not follow the leader of the metadata quorum"
          description: "Look at its log, and start it. Without a majority of the voters no topic, leader or setting can change."
          runbook: "Docs/operations/alerts.md#martletvotersilent"
      - alert: MartletQuorumUnstable
        expr: max by (job) (delta(martlet_quorum_epoch[15m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "The metadata quorum elects leaders again and again"
          description: "The network between the controllers or their disks are too slow."
          runbook: "Docs/operations/alerts.md#martletquorumunstable"
      - alert: MartletMetadataBehind
        expr: martlet_metadata_lag_seconds > 10
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has metadata that are {{ $value }} seconds old"
          description: "It does not reach the leader of the metadata quorum, or cannot write them."
          runbook: "Docs/operations/alerts.md#martletmetadatabehind"
      - alert: MartletBrokersFenced
        expr: max by (job) (martlet_brokers{state="fenced"} * on (job, instance) group_left () martlet_controller_active) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} brokers are fenced"
          description: "They send no heartbeats. `martlet cluster nodes` names them."
          runbook: "Docs/operations/alerts.md#martletbrokersfenced"
      - alert: MartletUncleanElection
        expr: sum by (job) (increase(martlet_unclean_elections_total[15m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "A replica that was out of sync became leader"
          description: "Records that only the other replicas had are lost."
          runbook: "Docs/operations/alerts.md#martletuncleanelection"
      - alert: MartletInSyncSetsChange
        expr: sum by (job, instance) (rate(martlet_isr_shrinks_total[10m])) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Followers of {{ $labels.instance }} fall behind again and again"
          description: "A disk or the network does not keep up with the producers."
          runbook: "Docs/operations/alerts.md#martletinsyncsetschange"
      - alert: MartletDirectoryOffline
        expr: martlet_folder_offline > 0
        labels: {severity: critical}
        annotations:
          summary: "The log directory {{ $labels.folder }} of {{ $labels.instance }} has failed"
          description: "The log of the node has the reason. Replace the disk, then start the machine anew."
          runbook: "Docs/operations/alerts.md#martletdirectoryoffline"
      - alert: MartletDiskFull
        expr: martlet_folder_full > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses producers: the disk of {{ $labels.folder }} is full"
          description: "Delete records or topics, shorten their retention, or enlarge the disk."
          runbook: "Docs/operations/alerts.md#martletdiskfull"
      - alert: MartletDiskNearlyFull
        expr: martlet_folder_nearly_full > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} throttles producers: the disk of {{ $labels.folder }} is nearly full"
          description: "Delete records or topics, shorten their retention, or enlarge the disk."
          runbook: "Docs/operations/alerts.md#martletdisknearlyfull"
      - alert: MartletDiskFillsUp
        expr: predict_linear(martlet_folder_free_bytes[1h], 4 * 3600) < 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.folder }} on {{ $labels.instance }} will be full in four hours"
          description: "Delete records or topics, shorten their retention, or enlarge the disk."
          runbook: "Docs/operations/alerts.md#martletdiskfillsup"
      - alert: MartletSyncsSlow
        expr: histogram_quantile(0.99, sum by (job, instance, folder, le) (rate(martlet_log_sync_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Syncs of {{ $labels.folder }} on {{ $labels.instance }} take {{ $value }} seconds"
          description: "Producers of topics with durability=fsync wait for them."
          runbook: "Docs/operations/alerts.md#martletsyncsslow"
      - alert: MartletProduceSlow
        expr: histogram_quantile(0.95, sum by (job, le) (rate(martlet_request_seconds_bucket{kind="produce"}[5m]))) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One produce request of twenty takes longer than {{ $value }} seconds"
          description: "martlet_request_phase_seconds tells whether it waits for replicas (remote), for this node (local, queue) or for its clients (send)."
          runbook: "Docs/operations/alerts.md#martletproduceslow"
      - alert: MartletErrors
        expr: >-
          sum by (job) (rate(martlet_request_errors_total{api=~"Produce|Fetch"}[5m]))
          > 0.01 * sum by (job) (rate(martlet_requests_total{api=~"Produce|Fetch"}[5m]))
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "More than 1 % of the produce and fetch requests fail"
          description: "martlet_request_errors_total names the errors."
          runbook: "Docs/operations/alerts.md#martleterrors"
      - alert: MartletGroupBehind
        expr: max by (job, group, topic) (martlet_group_lag_seconds) > 600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The group {{ $labels.group }} is {{ $value }} seconds behind in {{ $labels.topic }}"
          description: "`martlet group explain` says why. It may have committed nothing yet: then all records count."
          runbook: "Docs/operations/alerts.md#martletgroupbehind"
      - alert: MartletQueueHeldUp
        expr: max by (job, group, topic) (martlet_share_next_try_seconds) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The members of {{ $labels.group }} get nothing of {{ $labels.topic }}: all its unfinished records wait for their next try"
          description: "`martlet group explain` says until when. Look why the workers fail."
          runbook: "Docs/operations/alerts.md#martletqueueheldup"
      - alert: MartletDeadLettersUnwritten
        expr: sum by (job, group, topic) (martlet_share_unwritten_dead_letters) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} dead letters of {{ $labels.group }} cannot be written"
          description: "`martlet group explain` says why. Their records count as unfinished, so that the queue can stop."
          runbook: "Docs/operations/alerts.md#martletdeadlettersunwritten"
      - alert: MartletQueueDeadLetters
        expr: >-
          sum by (job, vhost, queue) (increase(martlet_amqp_queue_dead_letters_total[10m])) > 0
        labels: {severity: info}
        annotations:
          summary: "The queue {{ $labels.queue }} in {{ $labels.vhost }} has given up messages as dead letters"
          description: "Their header x-death says why. `martlet queue move` brings them back."
          runbook: "Docs/operations/alerts.md#martletqueuedeadletters"
      - alert: MartletQueueWithoutConsumers
        expr: martlet_amqp_queue_ready_messages > 0 and martlet_amqp_queue_consumers == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} messages wait in the queue {{ $labels.queue }} in {{ $labels.vhost }}, which has no consumer"
          description: "Start its workers. `martlet amqp connections` shows who is connected."
          runbook: "Docs/operations/alerts.md#martletqueuewithoutconsumers"
      - alert: MartletPublishersBlocked
        expr: martlet_amqp_blocked_connections > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} connections of AMQP cannot publish at {{ $labels.instance }}"
          description: "A disk is full, or the memory for temporary queues. The log of the node says which."
          runbook: "Docs/operations/alerts.md#martletpublishersblocked"
      - alert: MartletDelayedRecordsLate
        expr: martlet_delayed_lateness_seconds > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Delayed records at {{ $labels.instance }} are due for {{ $value | humanizeDuration }}"
          description: "Their topic does not take them. The log of the node names it."
          runbook: "Docs/operations/alerts.md#martletdelayedrecordslate"
      - alert: MartletBucketFails
        expr: martlet_bucket_problem_seconds > 300
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a problem with the bucket: {{ $labels.cause }}"
          description: "Old records may be out of reach, and the disk fills. Remedy: {{ $labels.remedy }}."
          runbook: "Docs/operations/alerts.md#martletbucketfails"
      - alert: MartletTransactionHangs
        expr: martlet_late_transactions > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.instance }} have a transaction that does not end"
          description: "Readers of committed records wait for it. `martlet transaction find-hanging` names it."
          runbook: "Docs/operations/alerts.md#martlettransactionhangs"
      - alert: MartletCertificateEnds
        expr: martlet_certificate_remaining_days < 14
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.listener }} on {{ $labels.instance }} expires in {{ $value }} days"
          description: "Clients cannot connect afterwards. Replace the file, and send SIGHUP."
          runbook: "Docs/operations/alerts.md#martletcertificateends"
      - alert: MartletLoopBusy
        expr: rate(martlet_reactor_busy_seconds_total[5m]) > 0.7
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "An event loop of {{ $labels.instance }} is busy for {{ $value | humanizePercentage }} of the time"
          description: "Move leaders to other nodes, or give the node more processors."
          runbook: "Docs/operations/alerts.md#martletloopbusy"
      - alert: MartletFilesRunOut
        expr: process_open_fds{job="martlet"} / process_max_fds > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its files open"
          description: "Raise the limit (LimitNOFILE), or move partitions to other nodes."
          runbook: "Docs/operations/alerts.md#martletfilesrunout"
      - alert: MartletVersionsMixed
        expr: count by (job) (count by (job, version) (martlet_build_info)) > 1
        for: 1d
        labels: {severity: info}
        annotations:
          summary: "The nodes have run {{ $value }} versions for a day"
          description: "End the upgrade: `martlet cluster health` names the features that wait for it."
          runbook: "Docs/operations/alerts.md#martletversionsmixed"
      - alert: MartletFeatureWaiting
        expr: max by (job, feature, until) (martlet_feature_waiting) > 0
        for: 1d
        labels: {severity: info}
        annotations:
          summary: "Not offered for a day: {{ $labels.feature }}"
          description: "It waits until {{ $labels.until }}."
          runbook: "Docs/operations/alerts.md#martletfeaturewaiting"
