"""For each alert, a cluster for which it must fire once."""

from dataclasses import dataclass, field


@dataclass(frozen=True)
class Case:
    # The latest time at which it fires.
    minutes: int = 0
    # Series of the first node, and of all nodes, that differ from the healthy ones.
    first: dict[str, str] = field(default_factory=dict)
    everywhere: dict[str, str] = field(default_factory=dict)
    running: int = 3
    # Whether Prometheus still scrapes the nodes that do not run.
    keeps_targets: bool = True


LAG = 'highwater_group_topic_lag_records{group="billing",topic="orders"}'
WAITING, CONSUMERS, BLOCKED, STRANDED, OLDEST = (
    f'highwater_queue_{name}{{queue="mail"}}'
    for name in ["waiting_messages", "consumers", "blocked_messages", "stranded_messages", "oldest_message_seconds"]
)
# The healthy cluster has a group and a queue of the same names. Its group is catching up, faster than the other falls behind.
HEALTHY = {
    "up": "1", "highwater_ready": "1", "highwater_cluster_nodes": "3", "highwater_cluster_reachable_nodes": "3",
    "highwater_cluster_partitions_without_leader": "0", "highwater_under_replicated_partitions": "0",
    "highwater_replicas": "3", "highwater_disk_bytes": "100", "process_max_fds": "100",
    LAG: "900000-10000", WAITING: "0", CONSUMERS: "1", BLOCKED: "0", STRANDED: "0", OLDEST: "0",
}


def fault(kind: str, minutes: int) -> Case:
    return Case(minutes, {f'highwater_node_faults{{kind="{kind}"}}': "1"})


def slow(histogram: str) -> Case:
    return Case(12, {f'{histogram}_bucket{{le="{le}"}}': value for le, value in [("0.1", "0"), ("1", "0+9"), ("+Inf", "0+9")]})


CASES = {
    "NodeDown": Case(2, running=2),
    "NodesUnreachable": Case(6, everywhere={"highwater_cluster_reachable_nodes": "2"}, running=2, keeps_targets=False),
    "NodeNotReady": Case(6, {"highwater_ready": "0"}),
    "PartitionsWithoutLeader": Case(2, everywhere={"highwater_cluster_partitions_without_leader": "4"}),
    "NoController": Case(2, {"highwater_controller": "0"}),
    "UnderReplicated": Case(11, {"highwater_under_replicated_partitions": "2"}),
    "Quarantined": Case(6, {"highwater_quarantined_partitions": "1"}),
    "RecordsLost": Case(1, {"highwater_quarantined_only_replicas": "1"}),
    "RepairFails": Case(31, {"highwater_quarantined_segments": "1"}),
    "ScrubOverdue": Case(61, {"highwater_scrub_age_seconds": "1300000"}),
    "DiskFillsUp": Case(11, {"highwater_disk_free_bytes": "9"}),
    "SlowDisk": slow("highwater_journal_sync_duration_seconds"),
    "HungDisk": fault("disk_hung", 2),
    "WrongClock": fault("clock_wrong", 2),
    "BrokenLink": fault("link_broken", 2),
    "SlowLink": fault("link_slow", 1),
    "BlockedPort": fault("port_blocked", 2),
    "MemoryShortage": fault("memory_short", 6),
    "WorkersStall": slow("highwater_worker_delay_seconds"),
    "ProduceFails": Case(8, {'highwater_produce_failures_total{code="TIMEOUT"}': "0+60"}),
    "LeadersChangeOften": Case(10, {"highwater_leader_changes_total": "0+20"}),
    "GroupFallsBehind": Case(32, everywhere={LAG: "10000+100"}),
    "QueueWithoutConsumers": Case(32, everywhere={WAITING: "1+1", CONSUMERS: "0"}),
    "QueueBlocked": Case(6, {'highwater_transaction_age_seconds{transactional_id="t"}': "400"}, {BLOCKED: "5"}),
    "DeadLettersStranded": Case(16, {STRANDED: "1"}),
    "QueueFallsBehind": Case(11, {OLDEST: "4000"}),
    "CompactionBehind": Case(61, {'highwater_topic_compaction_failures{topic="orders"}': "1"}),
    "TransactionHoldsReaders": Case(1, {'highwater_transaction_age_seconds{transactional_id="t"}': "901"}),
    "BackupOld": Case(11, {"highwater_backup_interval_seconds": "60", "highwater_backup_age_seconds": "200"}),
    "StandbyOld": Case(11, {"highwater_standby_interval_seconds": "60"}),
    "BucketFails": Case(11, {"highwater_bucket_problems": "1"}),
    "CertificateExpires": Case(61, {"highwater_certificate_expires_seconds": "86400"}),
    "FewDescriptors": Case(11, {"process_open_fds": "81"}),
}
