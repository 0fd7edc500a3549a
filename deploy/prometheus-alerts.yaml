# Alerts for a Highwater cluster. Add the path of this file to `rule_files` in prometheus.yml. The alerts
# assume that a job called highwater scrapes the nodes. docs/reference/metrics.md explains the metrics.
#
# Several clusters can share this file. Their id tells them apart, and so do the labels `namespace` and `cluster`.
groups:
  - name: highwater
    rules:
      - record: instance:highwater_cluster_info:max
        expr: max by (job, namespace, cluster, instance, cluster_id) (highwater_cluster_info)

      # Each of these adds the id to a metric where it is known, and combines the nodes of a cluster.
      - record: cluster:highwater_cluster_partitions_without_leader:min
        expr: min by (job, namespace, cluster, cluster_id) (highwater_cluster_partitions_without_leader * on (job, namespace, cluster, instance) group_left (cluster_id) instance:highwater_cluster_info:max or on (job, namespace, cluster, instance) highwater_cluster_partitions_without_leader)
      - record: cluster:highwater_controller:sum
        expr: sum by (job, namespace, cluster, cluster_id) (highwater_controller * on (job, namespace, cluster, instance) group_left (cluster_id) instance:highwater_cluster_info:max or on (job, namespace, cluster, instance) highwater_controller)
      - record: cluster:highwater_cluster_nodes:max
        expr: max by (job, namespace, cluster, cluster_id) (highwater_cluster_nodes * on (job, namespace, cluster, instance) group_left (cluster_id) instance:highwater_cluster_info:max or on (job, namespace, cluster, instance) highwater_cluster_nodes)
      - record: cluster:highwater_cluster_reachable_nodes:max
        expr: max by (job, namespace, cluster, cluster_id) (highwater_cluster_reachable_nodes * on (job, namespace, cluster, instance) group_left (cluster_id) instance:highwater_cluster_info:max or on (job, namespace, cluster, instance) highwater_cluster_reachable_nodes)
      - record: cluster:highwater_under_replicated_partitions:sum
        expr: sum by (job, namespace, cluster, cluster_id) (highwater_under_replicated_partitions * on (job, namespace, cluster, instance) group_left (cluster_id) instance:highwater_cluster_info:max or on (job, namespace, cluster, instance) highwater_under_replicated_partitions)
      - record: cluster:highwater_transaction_age_seconds:max
        expr: max by (job, namespace, cluster, cluster_id) (highwater_transaction_age_seconds * on (job, namespace, cluster, instance) group_left (cluster_id) instance:highwater_cluster_info:max or on (job, namespace, cluster, instance) highwater_transaction_age_seconds)
      - record: cluster:highwater_group_topic_lag_records:sum
        expr: sum by (job, namespace, cluster, cluster_id, group, topic) (highwater_group_topic_lag_records * on (job, namespace, cluster, instance) group_left (cluster_id) instance:highwater_cluster_info:max or on (job, namespace, cluster, instance) highwater_group_topic_lag_records)
      - record: cluster:highwater_queue_waiting_messages:sum
        expr: sum by (job, namespace, cluster, cluster_id, vhost, queue) (highwater_queue_waiting_messages * on (job, namespace, cluster, instance) group_left (cluster_id) instance:highwater_cluster_info:max or on (job, namespace, cluster, instance) highwater_queue_waiting_messages)
      - record: cluster:highwater_queue_consumers:sum
        expr: sum by (job, namespace, cluster, cluster_id, vhost, queue) (highwater_queue_consumers * on (job, namespace, cluster, instance) group_left (cluster_id) instance:highwater_cluster_info:max or on (job, namespace, cluster, instance) highwater_queue_consumers)
      - record: cluster:highwater_queue_blocked_messages:min
        expr: min by (job, namespace, cluster, cluster_id, vhost, queue) (highwater_queue_blocked_messages * on (job, namespace, cluster, instance) group_left (cluster_id) instance:highwater_cluster_info:max or on (job, namespace, cluster, instance) highwater_queue_blocked_messages)
      - record: cluster:highwater_queue_stranded_messages:max
        expr: max by (job, namespace, cluster, cluster_id, vhost, queue) (highwater_queue_stranded_messages * on (job, namespace, cluster, instance) group_left (cluster_id) instance:highwater_cluster_info:max or on (job, namespace, cluster, instance) highwater_queue_stranded_messages)
      - record: cluster:highwater_queue_oldest_message_seconds:max
        expr: max by (job, namespace, cluster, cluster_id, vhost, queue) (highwater_queue_oldest_message_seconds * on (job, namespace, cluster, instance) group_left (cluster_id) instance:highwater_cluster_info:max or on (job, namespace, cluster, instance) highwater_queue_oldest_message_seconds)

      - alert: HighwaterNodeDown
        expr: up{job="highwater"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is not responding"
          description: "Check the node's log for the reason. Exit code 74 means a disk error, 77 that the node was removed from its cluster."

      # In Kubernetes, a pod that is gone is no target any more, so it is never down.
      - alert: HighwaterNodesUnreachable
        expr: cluster:highwater_cluster_nodes:max - cluster:highwater_cluster_reachable_nodes:max > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} members of the cluster do not answer the others"
          description: "`highwater cluster status` names them. Start them again, or remove them."

      - alert: HighwaterNodeNotReady
        expr: highwater_ready == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is running but not ready"
          description: "The response of its /readyz endpoint explains why and what to do."

      - alert: HighwaterPartitionsWithoutLeader
        expr: cluster:highwater_cluster_partitions_without_leader:min > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions have no leader and are unavailable"
          description: "`highwater cluster status` lists them and the nodes that are down. Start those nodes."

      - alert: HighwaterNoController
        expr: cluster:highwater_controller:sum < 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "the cluster's metadata has no leader: topics and replica placement cannot change"
          description: "A majority of the metadata's voters is unreachable. `highwater cluster status` lists them."

      - alert: HighwaterUnderReplicated
        expr: cluster:highwater_under_replicated_partitions:sum > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions are under-replicated"
          description: "They are available, but another failure may change that. `highwater cluster status` shows which replicas are behind, and why."

      - alert: HighwaterQuarantined
        expr: highwater_quarantined_partitions > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} corrupt replicas that are out of service"
          description: "`highwater cluster status` lists them. Check the node's disk before you put them back into service."

      - alert: HighwaterRecordsLost
        expr: highwater_quarantined_only_replicas > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has damaged records in {{ $value }} partitions that have no other replica"
          description: "`highwater cluster status` lists them. Restore their topics from a backup, and check the node's disk."

      - alert: HighwaterRepairFails
        expr: highwater_quarantined_segments > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} corrupt segments that are not repaired yet"
          description: "They are repaired from other replicas as soon as those are reachable. `highwater cluster status` lists the affected partitions, and `highwater partition describe` shows what prevents the repair."

      - alert: HighwaterScrubOverdue
        expr: highwater_scrub_age_seconds > 14 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not checked all its records for two weeks"
          description: "Damage may stay unnoticed until the other replicas have some too. Raise scrub.rate, or check whether the disk reads slowly."

      - alert: HighwaterDiskFillsUp
        expr: highwater_disk_free_bytes / highwater_disk_bytes < 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its disk left"
          description: "A node with a full disk rejects records. Shorten the retention of large topics, or move partitions to other nodes."

      - alert: HighwaterSlowDisk
        expr: histogram_quantile(0.99, sum by (job, namespace, cluster, instance, le) (rate(highwater_journal_sync_duration_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "the p99 of journal syncs on {{ $labels.instance }} is {{ $value | humanizeDuration }}"
          description: "Producers wait for these syncs. Check what else uses the disk."

      - alert: HighwaterHungDisk
        expr: highwater_node_faults{kind="disk_hung"} > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "the disk of {{ $labels.instance }} does not answer"
          description: "Other nodes lead its partitions where they can. Check the volume and the kernel's log."

      - alert: HighwaterWrongClock
        expr: highwater_node_faults{kind="clock_wrong"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "the clock of {{ $labels.instance }} is wrong or has jumped"
          description: "`highwater cluster status` shows by how much. Correct it now: a single node expires data by the new time after an hour."

      - alert: HighwaterBrokenLink
        expr: highwater_node_faults{kind="link_broken"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} broken links to or from running nodes"
          description: "`highwater cluster status` names each link and its direction. Check firewalls, routes and the MTU."

      # The fault ends soon after the node has given way, so the alert looks back.
      - alert: HighwaterSlowLink
        expr: max_over_time(highwater_node_faults{kind="link_slow"}[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "records from {{ $labels.instance }} have needed seconds to reach another node"
          description: "The node's log names the link. Check the bandwidth, packet loss and the CPU of both nodes."

      - alert: HighwaterBlockedPort
        expr: highwater_node_faults{kind="port_blocked"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "the other nodes cannot connect to a client port of {{ $labels.instance }}"
          description: "`highwater cluster status` names the port. Check the node's firewall and its advertised address."

      - alert: HighwaterMemoryShortage
        expr: highwater_node_faults{kind="memory_short"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "requests or responses wait for memory on {{ $labels.instance }}"
          description: "The node's log names frozen clients. Give the node more memory, or let clients use smaller requests."

      - alert: HighwaterWorkersStall
        expr: histogram_quantile(0.99, sum by (job, namespace, cluster, instance, le) (rate(highwater_worker_delay_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "tasks on {{ $labels.instance }} wait {{ $value | humanizeDuration }} for a worker"
          description: "Every request waits as long. Check whether the node lacks CPU time, is throttled by its cgroup, or swaps."

      - alert: HighwaterProduceFails
        expr: sum by (job, namespace, cluster, instance, code) (rate(highwater_produce_failures_total{code=~"INTERNAL|NO_SPACE|QUARANTINED|THROTTLED|TIMEOUT"}[5m])) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} fails to commit batches: {{ $labels.code }}"
          description: "{{ $value | humanize }} failures per second. Producers retry until their delivery timeout expires, and then report the records as failed."

      - alert: HighwaterLeadersChangeOften
        expr: increase(highwater_leader_changes_total[15m]) > 3 * max_over_time(highwater_replicas[15m]) + 3
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "partitions on {{ $labels.instance }} change their leader too often"
          description: "Nodes lose contact with each other. Check the network between them, and whether they get enough CPU time."

      - alert: HighwaterGroupFallsBehind
        expr: cluster:highwater_group_topic_lag_records:sum > 10000 and delta(cluster:highwater_group_topic_lag_records:sum[30m]) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "group {{ $labels.group }} is {{ $value }} records behind on {{ $labels.topic }}, and its lag is growing"
          description: "`highwater group describe` shows its members and the lag of each partition."

      - alert: HighwaterQueueWithoutConsumers
        expr: cluster:highwater_queue_waiting_messages:sum > 0 and cluster:highwater_queue_consumers:sum == 0 and delta(cluster:highwater_queue_waiting_messages:sum[30m]) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "queue {{ $labels.queue }}{{ with $labels.vhost }} in host {{ . }}{{ end }} has {{ $value }} messages and keeps growing, but has no consumers"
          description: "Start its workers. If these are failed messages, `highwater queue describe` shows why they failed, and `highwater queue redrive` moves them back."

      - alert: HighwaterQueueBlocked
        expr: cluster:highwater_queue_blocked_messages:min > 0 and on (job, namespace, cluster, cluster_id) cluster:highwater_transaction_age_seconds:max > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "up to {{ $value }} messages of queue {{ $labels.queue }}{{ with $labels.vhost }} in host {{ . }}{{ end }} wait behind an open transaction"
          description: "`highwater transaction list` shows the transaction. Restart its producer, or abort it if that is gone for good."

      - alert: HighwaterDeadLettersStranded
        expr: cluster:highwater_queue_stranded_messages:max > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} dead letters cannot leave queue {{ $labels.queue }}{{ with $labels.vhost }} in host {{ . }}{{ end }}"
          description: "Check that its dead-letter exchange exists, and routes them to a queue that has room. Until then, they count towards the maximum length of their own queue."

      - alert: HighwaterQueueFallsBehind
        expr: cluster:highwater_queue_oldest_message_seconds:max > 3600 and cluster:highwater_queue_consumers:sum > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "a message has been waiting in queue {{ $labels.queue }}{{ with $labels.vhost }} in host {{ . }}{{ end }} for {{ $value | humanizeDuration }}"
          description: "`highwater queue describe` shows what its consumers hold, and which messages they return. Start more workers if all of them are busy."

      - alert: HighwaterCompactionBehind
        expr: highwater_topic_compaction_backlog_bytes > 0 or highwater_topic_compaction_failures > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not kept up with the compaction of {{ $labels.topic }} for an hour"
          description: "`highwater topic describe` shows why a pass failed. If none did, raise log.cleaner.io.max.bytes.per.second."

      - alert: HighwaterTransactionHoldsReaders
        expr: highwater_transaction_age_seconds > 900
        labels: {severity: warning}
        annotations:
          summary: "transaction {{ $labels.transactional_id }} has held readers back for {{ $value | humanizeDuration }}"
          description: "`highwater transaction describe` shows its partitions. Restart its producer, or abort it if that is gone for good."

      - alert: HighwaterBackupOld
        expr: highwater_backup_interval_seconds unless highwater_backup_age_seconds < 2 * highwater_backup_interval_seconds + 60
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "the newest restore point is overdue, or there is none"
          description: "`highwater cluster status` shows its age, and `highwater backup create` what the next one waits for."

      - alert: HighwaterStandbyOld
        expr: highwater_standby_interval_seconds unless highwater_standby_age_seconds < 2 * highwater_standby_interval_seconds + 60
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "the standby's newest complete restore point is overdue, or there is none"
          description: "A fail-over would lose all records since. Check the backup of the first site, and `highwater backup copy`."

      - alert: HighwaterBucketFails
        expr: highwater_bucket_problems > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use the bucket, or has found a lost object"
          description: "`highwater cluster status` names the cause. Records stay on the nodes meanwhile, so watch the free disk space."

      - alert: HighwaterCertificateExpires
        expr: highwater_certificate_expires_seconds - time() < 30 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "the certificate of {{ $labels.instance }} expires in less than 30 days"
          description: "Run `highwater cluster prepare --renew`, then copy each node's file to its machine. No restart is needed."

      - alert: HighwaterFewDescriptors
        expr: process_open_fds{job="highwater"} / process_max_fds{job="highwater"} > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is running out of file descriptors"
          description: "Each connection uses one, and each open segment three. Raise LimitNOFILE."
