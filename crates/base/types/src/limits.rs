//! Named limits and sizes. Sizes are in bytes unless the name says otherwise.
//!
//! The limits for the memory of a whole node are upper bounds. A node with little memory uses less (docs/reference/memory.md).

use std::time::Duration;

/// Maximum size of a compressed batch, regardless of the topic's `max.message.bytes`.
pub const BATCH_BYTES_MAX: usize = 16 << 20;
/// Maximum size of a batch's records after decompression.
pub const BATCH_DECOMPRESSED_BYTES_MAX: usize = 64 << 20;
/// Maximum number of records per batch.
pub const BATCH_RECORDS_MAX: usize = 1 << 20;
/// Maximum number of headers per record.
pub const RECORD_HEADERS_MAX: usize = 10_000;

/// Maximum length of a topic name, in bytes. As in Kafka, this leaves room for a suffix in file names.
pub const TOPIC_NAME_BYTES_MAX: usize = 249;

/// Length to which an overlong name in a request is cut before it is copied or shown. Longer than every valid name.
pub const NAME_KEPT_BYTES_MAX: usize = 300;
/// Maximum number of partitions per topic.
pub const PARTITIONS_PER_TOPIC_MAX: u32 = 10_000;
/// Maximum number of partitions per cluster.
pub const PARTITIONS_PER_CLUSTER_MAX: u32 = 200_000;
/// Maximum number of nodes per cluster.
pub const NODES_PER_CLUSTER_MAX: usize = 1000;
/// Maximum number of listener addresses per node in the cluster metadata.
pub const NODE_ADDRESSES_MAX: usize = 16;
/// Maximum length, in bytes, of a listener address, listener name or rack in the cluster metadata.
pub const NODE_TEXT_BYTES_MAX: usize = 1024;
/// Maximum number of retired node incarnations that the cluster remembers. The oldest are dropped first.
pub const RETIRED_INCARNATIONS_MAX: usize = 4096;
/// Maximum number of partitions reassigned by one metadata command. A topic's replication factor is changed by
/// a single command, which reassigns all partitions of the topic.
pub const MOVES_PER_COMMAND_MAX: usize = PARTITIONS_PER_TOPIC_MAX as usize;
/// Maximum number of moves that the cluster runs at a time by itself. The limit leaves disk and network bandwidth for
/// producers.
pub const MOVES_AT_ONCE: usize = 16;
/// Maximum number of partitions in deleted topics that can still be brought back. Each is part of every checkpoint, so the
/// oldest topics are erased beyond this number.
pub const RESTORABLE_PARTITIONS_MAX: u32 = PARTITIONS_PER_TOPIC_MAX;
/// Maximum number of partitions listed as examples in an error message.
pub const REFUSAL_EXAMPLES_MAX: usize = 5;

/// Number of recent batches that a partition remembers per idempotent producer, to detect duplicates.
pub const PRODUCER_WINDOW_BATCHES: usize = 5;
/// Maximum number of idempotent producers that a partition remembers. The one that has been idle the longest is
/// dropped first.
pub const PRODUCERS_PER_PARTITION_MAX: usize = 10_000;
/// After this time without new batches, a partition forgets an idempotent producer's batches (Kafka's
/// `producer.id.expiration.ms`).
pub const PRODUCER_EXPIRY_MS: i64 = 24 * 60 * 60 * 1000;
/// Maximum number of further producers whose last sequence number a partition remembers, which is enough to refuse their
/// retries. Together they take about 20 MB of memory, and 4 MB in a snapshot.
pub const FORGOTTEN_PRODUCERS_MAX: usize = 250_000;
/// Number of those that stay after [`PRODUCER_EXPIRY_MS`], so that they can continue their sequences.
pub const EXPIRED_PRODUCERS_MAX: usize = 1000;
/// Number of producer ids reserved by one metadata entry.
pub const PRODUCER_ID_BLOCK: i64 = 1000;
/// Beyond this, the id that has been idle the longest expires early. Flink can use a new id for each checkpoint, and each
/// checkpoint of a node stores all ids.
pub const TRANSACTIONAL_IDS_PER_SHARD_MAX: usize = 20_000;
/// Kafka's `transactional.id.expiration.ms`.
pub const TRANSACTIONAL_ID_EXPIRY_MS: i64 = 7 * 24 * 60 * 60 * 1000;
/// Frameworks build ids from the names of groups and topics, and stay below half of this.
pub const TRANSACTIONAL_ID_BYTES_MAX: usize = 2048;
/// Limits both the partitions of one transaction, and its offsets in one shard.
pub const TRANSACTION_PARTITIONS_MAX: usize = 50_000;
/// From this age on, `cluster status` and a metric name a transaction. Half of the default timeout of most clients.
pub const TRANSACTION_NOTICE_MS: u64 = 30_000;

/// Size of a journal file.
pub const JOURNAL_FILE_BYTES: u64 = 64 << 20;
/// Smallest size of a journal file. A batch of the maximum size must fit into three quarters of it.
pub const JOURNAL_FILE_BYTES_MIN: u64 = 32 << 20;
/// Minimum size of the journal file that a node creates on each start. Kept small so that the node starts
/// quickly.
pub const JOURNAL_FIRST_FILE_BYTES: u64 = 4 << 20;
/// Journal space reserved for votes, log start offsets and deletions.
pub const JOURNAL_RESERVE_BYTES: u64 = 1 << 20;
/// Journal size that triggers a checkpoint.
pub const JOURNAL_CHECKPOINT_BYTES: u64 = 128 << 20;
/// Number of journal frames that triggers a checkpoint. This limits the memory used by recovery, which needs a
/// few hundred bytes per frame.
pub const JOURNAL_CHECKPOINT_FRAMES: u64 = 250_000;
/// Journal size at which appends start waiting for a checkpoint.
pub const JOURNAL_BYTES_MAX: u64 = 1 << 30;
/// Maximum size of a commit batch in the journal.
pub const JOURNAL_GROUP_BYTES_MAX: usize = 8 << 20;
/// Free disk space that producers cannot use. It is reserved for operations that free space on a full disk:
/// checkpoints, retention and deletions. The next start needs it too, because it rewrites the journal's tail
/// before it deletes the old files.
pub const DISK_RESERVE_BYTES: u64 = JOURNAL_CHECKPOINT_BYTES + JOURNAL_FILE_BYTES;
/// Disk space initially allocated for a segment. The allocation doubles as the segment grows.
pub const SEGMENT_FIRST_ALLOCATION_BYTES: u64 = 64 << 10;
/// Maximum total size of the snapshots that a Raft group keeps in memory until the next checkpoint writes
/// them to disk. A snapshot with ten thousand producers uses about 2 MiB.
pub const BOUNDARY_STATES_BYTES_MAX: usize = 8 << 20;
/// A Raft group's log is worth purging once its entries exceed this total size, not counting record batches.
/// Until then, the group keeps these entries for its followers.
pub const KEPT_ENTRIES_BYTES_MAX: usize = 4 << 20;
/// Maximum number of segments mapped at the same time, across all partitions. Segments with unsynced data stay
/// mapped even above this limit.
pub const MAPPED_SEGMENTS_MAX: usize = 1024;
/// Number of file descriptors to allow for each open segment. This determines how many segments can be open
/// before even those with unsynced data are synced and closed.
pub const OPEN_FILES_PER_SEGMENT: usize = 2;
/// Maximum number of index files that stay open for lookups. About 20 serve the keys of one large partition.
pub const CACHED_FILES_MAX: usize = 1024;
/// Number of file descriptors to allow for each of these files.
pub const OPEN_FILES_PER_CACHED_FILE: usize = 32;
/// Number of file descriptors to allow for each connection of a listener. The resulting connection limit
/// applies separately to each listener for clients and to the gRPC calls between nodes.
pub const OPEN_FILES_PER_CONNECTION: usize = 5;

/// Maximum size of the committed batches that a partition keeps in memory before it writes them to their segment.
pub const WRITE_BUFFER_BYTES_MAX: usize = 64 << 10;
/// The same for all partitions of a node.
pub const NODE_WRITE_BUFFER_BYTES_MAX: usize = 8 << 20;
/// Time after which they are written anyway, so that an idle partition takes no memory.
pub const WRITE_BUFFER_MS_MAX: u64 = 1000;
/// Maximum size of the newest records that a node keeps in the page cache although nobody reads them there. At 25 MB/s,
/// a consumer may lag ten seconds, and still finds its records in the memory of a new leader.
pub const UNREAD_CACHE_BYTES_MAX: u64 = 256 << 20;
/// Maximum number of committed entries that a Raft group applies at once. A caller that waits for one of these
/// entries has to wait for all of them.
pub const APPLIED_AT_ONCE_MAX: usize = 64;
/// Maximum total size of the appends in flight per partition. An append is in flight from the time it is
/// queued until it is applied or fails.
pub const PARTITION_IN_FLIGHT_BYTES_MAX: usize = 64 << 20;
/// Maximum total size of the produce requests in a node's memory, across all connections.
pub const NODE_IN_FLIGHT_BYTES_MAX: usize = 512 << 20;
/// Maximum size of a fetch result, even if the client requests more.
pub const FETCH_BYTES_MAX: usize = 55 << 20;
/// Maximum time that a fetch waits for records.
pub const FETCH_WAIT_MS_MAX: u64 = 5 * 60 * 1000;

/// Maximum number of connections per listener.
pub const CONNECTIONS_MAX: usize = 10_000;
/// Maximum number of concurrent streams per connection.
pub const STREAMS_PER_CONNECTION_MAX: u32 = 256;
/// Maximum size of a page of records or messages, and of any response that the Rust client accepts.
pub const GRPC_MESSAGE_BYTES_MAX: usize = 64 << 20;
/// Size of the largest message that gRPC's clients accept by default.
pub const GRPC_CLIENT_MESSAGE_BYTES: usize = 4 << 20;
/// Maximum size of a gRPC message that a node accepts: the largest batch, plus room for the other fields.
pub const GRPC_REQUEST_BYTES_MAX: usize = BATCH_BYTES_MAX + (4 << 20);
/// Maximum memory for the lists in a decoded gRPC request: enough for twice [`BATCH_RECORDS_MAX`] records and headers.
pub const GRPC_DECODED_BYTES_MAX: usize = 256 << 20;
/// Maximum memory for partially received gRPC messages on a node, across all connections.
pub const NODE_INBOUND_BYTES_MAX: usize = 256 << 20;
/// Maximum time that a message waits for memory (limited by [`NODE_INBOUND_BYTES_MAX`]) before it is
/// rejected.
pub const INBOUND_WAIT_MS: u64 = 30_000;
/// Maximum time that a sender can pause in the middle of a message while other messages wait for memory. After
/// a longer pause, the partial message is dropped.
pub const INBOUND_STALL_MS: u64 = 1000;
/// Minimum average rate at which a message must be received while other messages wait for memory. Slower
/// messages are dropped.
pub const INBOUND_BYTES_PER_SECOND_MIN: usize = 256 << 10;
/// HTTP/2 frame size. Frames of 64 KiB or more double the throughput of large transfers compared with
/// HTTP/2's default of 16 KiB.
pub const HTTP2_FRAME_BYTES: u32 = 256 << 10;
/// Time limit for a client to accept a message. A client that takes longer is disconnected. Large messages get
/// additional time (see [`SEND_BYTES_PER_SECOND_MIN`]). For a gRPC reader, it applies only while memory is short.
pub const SEND_DEADLINE_MS: u64 = 30_000;
/// Minimum rate at which a client must accept a large message. The time limit is [`SEND_DEADLINE_MS`] plus the
/// message size divided by this rate. Slower clients are disconnected.
pub const SEND_BYTES_PER_SECOND_MIN: usize = 256 << 10;
/// Maximum total size of the responses that a node holds in memory until clients accept them, across all
/// connections.
pub const NODE_OUTBOUND_BYTES_MAX: usize = 512 << 20;
/// Maximum memory for large HTTP bodies that a node is receiving, and again for those that it has parsed.
pub const NODE_HTTP_BYTES_MAX: usize = 256 << 20;
/// Maximum memory for messages that were taken over HTTP. No connection limits their number.
pub const NODE_HTTP_TAKEN_BYTES_MAX: usize = 512 << 20;
/// Maximum memory for the messages that queues have read ahead, or keep for their dead letters.
pub const NODE_QUEUES_BYTES_MAX: usize = 512 << 20;
/// Maximum memory for the parts of objects that a node has downloaded for its readers.
pub const NODE_BUCKET_CACHE_BYTES_MAX: usize = 224 << 20;

/// Memory for the texts and indexes of the schema registry: about half a million usual versions.
pub const NODE_SCHEMAS_BYTES_MAX: usize = 1 << 30;

/// Memory for parsed schemas.
pub const NODE_PARSED_SCHEMAS_BYTES_MAX: usize = 256 << 20;
/// Maximum size of the records that a node decodes for one response. An async worker encodes them in one go.
pub const DECODED_FETCH_BYTES_MAX: usize = 2 << 20;
/// Maximum total size of the produce requests in flight per stream.
pub const PRODUCE_STREAM_BYTES_MAX: usize = 64 << 20;
/// Maximum number of produce requests in flight per stream.
pub const PRODUCE_STREAM_REQUESTS_MAX: usize = 4096;
/// Maximum total size of the produce requests in flight per partition and stream. This limit leaves room for
/// the stream's other partitions.
pub const PRODUCE_LANE_BYTES_MAX: usize = 16 << 20;
/// Maximum number of produce requests in flight per partition and stream.
pub const PRODUCE_LANE_REQUESTS_MAX: usize = 1024;
/// Maximum time that a blocked partition can delay the other partitions of its stream.
pub const PRODUCE_LANE_STALL_MS: u64 = 1000;
/// Default timeout of a produce request.
pub const PRODUCE_TIMEOUT_MS_DEFAULT: u64 = 30_000;
/// Maximum timeout of a produce request.
pub const PRODUCE_TIMEOUT_MS_MAX: u64 = 5 * 60 * 1000;
/// The clocks of nodes agree if they are this close. Even machines without NTP usually are, and a ping takes far less.
pub const CLOCK_TOLERANCE_MS: u64 = 5000;
/// Timeout for a change to the cluster metadata. Shorter than the client's timeout, so that the client learns
/// what prevented the change.
pub const ADMIN_TIMEOUT_MS: u64 = 25_000;
/// Maximum time that a request to create partitions waits for them to be ready. After that, the node responds
/// even if they are not. Shorter than the client's timeout.
pub const PARTITIONS_READY_WAIT_MS: u64 = 20_000;
/// Maximum number of partitions per fetch or subscription.
pub const PARTITIONS_PER_REQUEST_MAX: usize = 10_000;
/// Default maximum size of a push to a subscriber.
pub const PUSH_BYTES_DEFAULT: usize = 1 << 20;
/// Maximum push size that a subscriber can request. A single batch larger than the requested size is pushed
/// on its own.
pub const PUSH_BYTES_MAX: usize = 8 << 20;
/// Maximum number of connections per remote node for forwarded calls that wait, and again for all others.
pub const FORWARD_CONNECTIONS_MAX: usize = 512;
/// Number of those connections whose calls get the whole [`FORWARD_STREAM_WINDOW_BYTES`].
pub const FORWARD_WIDE_CONNECTIONS_MAX: usize = 16;
/// Flow-control window of the calls on further connections. Responses can fill their windows before they get memory, and
/// one batch can answer all waiting calls at once.
pub const FORWARD_NARROW_WINDOW_BYTES: u32 = 16 << 10;
/// Maximum number of concurrent forwarded calls per connection. Must be below [`STREAMS_PER_CONNECTION_MAX`].
/// The connection's flow-control window must have room for the data of all calls, so that one slow reader
/// cannot block the others.
pub const FORWARD_CALLS_PER_CONNECTION_MAX: usize = 128;
/// A node stops reading a stream of calls while more than this number are unanswered.
pub const MULTIPLEXED_CALLS_MAX: usize = 256;
/// It also stops while their requests take more memory than this.
pub const MULTIPLEXED_BYTES_MAX: usize = 1 << 20;
/// Maximum total size of the unanswered calls on all multiplexed streams of a node's clients.
pub const NODE_MULTIPLEXED_BYTES_MAX: usize = 256 << 20;
/// Flow-control window of a forwarded call.
pub const FORWARD_STREAM_WINDOW_BYTES: u32 = 128 << 10;
/// The same on the first connection for calls that do not wait. A page of a backlog then needs no further round trip.
pub const FORWARD_PAGE_WINDOW_BYTES: u32 = 1 << 20;
/// Maximum size of a fetch result with records from other nodes, even if the client requests more.
pub const FORWARDED_FETCH_BYTES_MAX: usize = 8 << 20;
/// Maximum memory for records that a node is receiving from other nodes on behalf of its clients.
pub const NODE_FORWARDED_BYTES_MAX: usize = 256 << 20;
/// Time that a node waits for the response to a forwarded call, in addition to the call's own timeout.
pub const FORWARD_GRACE_MS: u64 = 1000;
/// Time for which a node lets a client's call wait for an election, which usually takes less than a second. After that,
/// this node may be the one that is cut off, and the client should try another.
pub const ELECTION_PATIENCE: Duration = Duration::from_secs(5);
/// The same, for work whose failure costs the client more than another call, such as its connection or a write's order.
/// Ends before the ten seconds after which many clients give up without having seen the reason.
pub const ELECTION_PATIENCE_LONG: Duration = Duration::from_secs(8);
/// Maximum number of topics per page when listing topics.
pub const TOPICS_PER_PAGE_MAX: usize = 1000;
/// Maximum number of partitions listed per kind of problem in the cluster status.
pub const PROBLEMS_PER_ANSWER_MAX: usize = 1000;
/// Maximum number of partition moves listed in the description of a node. The same limit applies separately
/// to the partitions that cannot be moved.
pub const WAITS_PER_ANSWER_MAX: usize = 100;
/// Maximum number of partitions that a node starts concurrently.
pub const PARTITION_STARTS_MAX: usize = 64;

/// Maximum size of a handshake message (hello, welcome or refusal), which is received before the peer is
/// identified.
pub const PEER_HANDSHAKE_BYTES_MAX: usize = 4 << 10;
/// Timeout for connecting to another node, including the handshake.
pub const PEER_CONNECT_MS: u64 = 3000;
/// Maximum number of connections from other nodes: four per node (one for each lane), plus room for
/// connections being replaced.
pub const PEER_CONNECTIONS_MAX: usize = 5 * NODES_PER_CLUSTER_MAX;
/// Maximum number of connections to the Unix socket in the data directory.
pub const ADMIN_CONNECTIONS_MAX: usize = 64;
/// Maximum number of TLS handshakes in progress on the peer port.
pub const PEER_HANDSHAKES_MAX: usize = 1024;
/// Maximum size of the metadata in a message between nodes. Enough to describe an append of about six
/// thousand entries.
pub const PEER_META_BYTES_MAX: usize = 256 << 10;
/// Maximum size of the metadata in a message on the control lane, which carries only small messages.
pub const PEER_CONTROL_META_BYTES_MAX: usize = 8 << 10;
/// Maximum size of the payload in a message between nodes: the largest log read plus one batch of the maximum
/// size.
pub const PEER_PAYLOAD_BYTES_MAX: usize = BATCH_BYTES_MAX + (8 << 20);
/// Chunk size of snapshots sent to other nodes. Other messages can be sent between chunks.
pub const PEER_CHUNK_BYTES: usize = 1 << 20;
/// Maximum total size of the snapshots that a node receives concurrently. This is also the maximum size of a
/// single snapshot.
pub const PEER_SNAPSHOT_BYTES_MAX: usize = 256 << 20;
/// Maximum number of bytes queued for one node on each lane with entries.
pub const PEER_QUEUE_BYTES_MAX: usize = 64 << 20;
/// Maximum number of bytes queued for one node on the control lane.
pub const PEER_CONTROL_QUEUE_BYTES_MAX: usize = 4 << 20;
/// Maximum number of requests in flight to one node on one lane.
pub const PEER_REQUESTS_MAX: usize = 16_384;
/// Maximum number of requests from one connection that are processed concurrently. At this limit, the node
/// reads no further request until one of them has been completed.
pub const PEER_SERVED_REQUESTS_MAX: usize = 1024;
/// Maximum total size of the requests from one connection that are processed concurrently.
pub const PEER_SERVED_BYTES_MAX: usize = 64 << 20;
/// Maximum number of queued appends per Raft group and connection.
pub const PEER_GROUP_REQUESTS_MAX: usize = 16;
/// Maximum total size of the queued appends per Raft group and connection. This limit leaves room for the
/// requests of other groups.
pub const PEER_GROUP_BYTES_MAX: usize = PEER_SERVED_BYTES_MAX / 2;
/// Approximate maximum size of one write. Queued frames are combined until they reach this size, so the last
/// one may exceed it.
pub const PEER_WRITE_BYTES: usize = 1 << 20;
/// Time without outgoing data after which a node sends a keepalive.
pub const PEER_KEEPALIVE_MS: u64 = 1000;
/// Time without incoming data after which a connection between nodes is closed.
pub const PEER_SILENCE_MS: u64 = 3000;
/// Time after which a connection between nodes is closed if the peer accepts none of the queued data.
pub const PEER_STALL_MS: u64 = 10_000;
/// Delay before reconnecting to a node after the first failure. Doubles with each further failure.
pub const PEER_REDIAL_MS_MIN: u64 = 50;
/// Maximum delay between connection attempts, except on the liveness lane.
pub const PEER_REDIAL_MS_MAX: u64 = 2000;
/// Maximum delay between connection attempts on the liveness lane. Kept short so that the cluster quickly
/// detects that a node is back.
pub const PEER_LIVENESS_REDIAL_MS_MAX: u64 = 250;
/// Maximum length, in bytes, of the reason sent or received for a rejected connection or a failed request.
pub const PEER_REASON_BYTES_MAX: usize = 1024;
/// Default rate at which stored records are scrubbed, in bytes per second. At this rate, a terabyte takes a
/// day and a half.
pub const SCRUB_BYTES_PER_SECOND: u64 = 8 << 20;
/// Time within which the scrub reads all records of a node.
pub const SCRUB_PERIOD_SECONDS: u64 = 14 * 24 * 60 * 60;
/// Default rate limit for repairs and for copying records to lagging replicas, in bytes per second. At this
/// rate, copying a gigabyte takes 16 seconds and leaves capacity for producers.
pub const CATCH_UP_BYTES_PER_SECOND: u64 = 64 << 20;

/// Maximum length of a consumer group name, in bytes.
pub const GROUP_NAME_BYTES_MAX: usize = 249;
/// Maximum length of a member id or an instance id, in bytes.
pub const MEMBER_ID_BYTES_MAX: usize = 255;
/// Maximum length of a client id or host stored for a group member, in bytes. Longer strings are truncated. Also the
/// maximum length of a classic group's protocol type.
pub const MEMBER_TEXT_BYTES_MAX: usize = 255;
/// Default number of shards that store a cluster's consumer groups. Each shard is a partition of the internal
/// topic `__groups`.
pub const GROUP_SHARDS: u32 = 16;
/// Maximum number of consumer groups per coordinator.
pub const GROUPS_MAX: usize = 10_000;
/// Maximum number of groups with settings of their own.
pub const GROUPS_WITH_SETTINGS_MAX: usize = 10_000;
/// Maximum number of members per consumer group.
pub const GROUP_MEMBERS_MAX: usize = 10_000;
/// Maximum number of consumer groups per page when listing groups.
pub const GROUPS_PER_PAGE_MAX: usize = 1000;
/// Default rebalance timeout: the time that a member has to release its partitions.
pub const REBALANCE_TIMEOUT_MS_DEFAULT: u32 = 60_000;
/// Timeout for a call to a group coordinator. If the call asks the coordinator to wait, that time is added.
pub const GROUP_CALL_TIMEOUT_MS: u64 = 6_000;
/// Maximum number of topics that a member can subscribe to. With the longest names, the records of the member and of
/// its group still fit into one Raft entry.
pub const GROUP_SUBSCRIPTION_TOPICS_MAX: usize = 30_000;
/// Maximum number of partitions for which a consumer group can have committed offsets. Large enough for all
/// partitions of the cluster.
pub const GROUP_OFFSETS_MAX: usize = PARTITIONS_PER_CLUSTER_MAX as usize;
/// Maximum length, in bytes, of the metadata string stored with a committed offset (Kafka's
/// `offset.metadata.max.bytes`).
pub const OFFSET_METADATA_BYTES_MAX: usize = 4096;
/// Maximum rebalance timeout of a group member: the largest `max.poll.interval.ms` that Kafka's clients can send.
pub const REBALANCE_TIMEOUT_MS_MAX: u64 = i32::MAX as u64;
/// Maximum total size of the members' metadata in a classic group. The same limit applies separately to the
/// members' assignments.
pub const CLASSIC_GROUP_BYTES_MAX: usize = 4 << 20;
/// Maximum number of issued but unused member ids per classic group.
pub const ISSUED_MEMBER_IDS_MAX: usize = GROUP_MEMBERS_MAX;
/// Maximum number of records that a share group tracks per partition: those held by consumers and those
/// returned for redelivery. Celery and Dramatiq hold all delayed tasks. If all these records return at once, they still
/// fit into one Raft entry.
pub const SHARE_WINDOW_RECORDS: usize = 1 << 20;
/// Maximum number of records that are assigned to a consumer and that it has not received yet. Otherwise, the first
/// consumer without a prefetch limit would keep a whole backlog from all others.
pub const SHARE_UNRECEIVED_RECORDS_MAX: usize = 16_384;
/// Maximum number of outcomes in one report. Each one can take 300 bytes of the Raft entry.
pub const SHARE_REPORTED_OUTCOMES_MAX: usize = 65_536;
/// Maximum number of waiting records per partition that the coordinator of a queue sorts by priority. Later ones have to
/// wait until some of these are delivered, whatever their priority.
pub const SHARE_RANKED_RECORDS_MAX: usize = 262_144;
/// Number of finished ranges in a queue's ledger at which the search for offsets without a message pauses. Leaves room
/// for the ranges that consumers add.
pub const SHARE_GAPS_MAX: usize = SHARE_WINDOW_RECORDS / 4;
/// The coordinator of a share group logs an upper bound on the offsets delivered so far, and raises it by this
/// many records at a time. After a failover, all unacknowledged records below the bound are marked as
/// redelivered, although up to this many of them were never received by a consumer.
pub const SHARE_REACH_STEP: i64 = 1024;
/// Maximum number of leader epochs that a share group remembers per partition. It needs them only if a log loses its
/// end.
pub const SHARE_EPOCHS_MAX: usize = 16;
/// Maximum number of unfinished records of a queue that have a copy outside of its log. Further ones keep the log from
/// being deleted.
pub const SHARE_COPIES_MAX: usize = 16_384;
/// Maximum number of leased records of a queue. Each can take 200 bytes, and a whole ledger must fit into one Raft entry.
pub const SHARE_LEASES_MAX: usize = 65_536;
/// Maximum duration of a message's lease: that of Amazon SQS, whose users know this way of working.
pub const SHARE_LEASE_MS_MAX: u32 = 12 * 60 * 60 * 1000;
/// Maximum number of records that a queue's upkeep holds until they are stored as dead letters.
pub const SHARE_WITHDRAWN_RECORDS_MAX: usize = 1024;
/// Maximum number of records in a response to a consumer of a share group.
pub const SHARE_TAKE_RECORDS_MAX: usize = 1024;
/// Maximum number of entries per list in the description of a share group: consumers, held records and returned
/// records.
pub const SHARE_DESCRIBED_MAX: usize = 100;
/// Maximum number of queues per page when listing queues. Low, because the node asks the leader and the coordinator of
/// each queue.
pub const QUEUES_PER_PAGE_MAX: usize = 100;
/// Maximum delay of a message: ten years. A longer one is probably a mistake, such as a time instead of a duration.
pub const DELAY_MS_MAX: u64 = 10 * 365 * 24 * 60 * 60 * 1000;
/// Number of levels that a delayed message can pass through. Each level is a partition of the internal topic for delayed
/// messages, so this number can never change.
pub const DELAY_LEVELS: u32 = 24;
/// Maximum size of the delayed messages that a node keeps in memory because they are due within the next second.
pub const DELAYED_AHEAD_BYTES_MAX: usize = 8 << 20;
/// Maximum total size of the direct replies that wait for an AMQP client's channel. Further ones are dropped. A client
/// with thousands of calls in flight gets all replies, even if it pauses.
pub const REPLIES_WAITING_BYTES_MAX: usize = 128 << 20;
/// Maximum size of the messages in a transaction of an AMQP client. Each message counts 1 KiB more than its body.
pub const AMQP_TRANSACTION_BYTES_MAX: usize = 64 << 20;
/// Maximum size of the messages in all open transactions on a node, counted in the same way. They do not count towards
/// [`NODE_INBOUND_BYTES_MAX`], because a transaction can stay open for any time.
pub const NODE_TRANSACTIONS_BYTES_MAX: usize = 128 << 20;
/// Maximum size of a message from an AMQP client. Leaves room in the largest batch for the message's properties.
pub const AMQP_MESSAGE_BYTES_MAX: u64 = (16 << 20) - (256 << 10);
/// Approximate chunk size in a snapshot of the consumer groups.
pub const GROUPS_SNAPSHOT_CHUNK_BYTES: usize = 1 << 20;

/// Maximum number of users with a password.
pub const USERS_MAX: usize = 10_000;
/// Maximum number of access rules.
pub const ACCESS_RULES_MAX: usize = 10_000;
/// Maximum number of quotas.
pub const QUOTAS_MAX: usize = 10_000;
/// Maximum number of users with revoked certificates.
pub const REVOCATIONS_MAX: usize = 10_000;
/// Maximum lifetime of a user's certificate. A certificate also never outlives the authority that issued it. A
/// revocation is deleted after this time, because all certificates that it covers have expired by then.
pub const CERTIFICATE_LIFETIME_MS_MAX: i64 = 10 * 365 * 24 * 60 * 60 * 1000;
/// Burst allowance of a quota. After a pause, a client can immediately use the amount that its quota allows
/// in this time.
pub const QUOTA_BURST_MS: u64 = 1000;
/// Maximum pause imposed on a client that has exceeded its quota. Shorter than the request timeouts of
/// clients.
pub const QUOTA_PAUSE_MS_MAX: u64 = 10_000;
/// Maximum number of users and client ids whose quota usage a node tracks.
pub const QUOTA_USES_MAX: usize = 20_000;
/// Maximum length of the names in access rules and quotas, in bytes.
pub const ACCESS_NAME_BYTES_MAX: usize = 255;

/// Maximum number of exchanges, including the predeclared ones.
pub const EXCHANGES_MAX: usize = 10_000;
/// Maximum number of queues.
pub const QUEUES_MAX: usize = 20_000;
/// Maximum number of policies. NServiceBus sets one for each queue.
pub const POLICIES_MAX: usize = QUEUES_MAX;
/// The same, in stored commands from before virtual hosts.
pub const POLICIES_MAX_IN_UPGRADE: usize = 256;
/// Maximum number of virtual hosts. All of them share the limits for exchanges, queues, bindings and policies.
pub const VIRTUAL_HOSTS_MAX: usize = 5000;
/// Maximum number of RabbitMQ's global parameters.
pub const GLOBAL_PARAMETERS_MAX: usize = 256;
/// Maximum size of a global parameter's value.
pub const GLOBAL_PARAMETER_BYTES_MAX: usize = 16 << 10;
/// Maximum size of the arguments of a queue or an exchange, of a policy's definition, and of the description and tags
/// of a virtual host. Every snapshot contains them.
pub const STORED_ARGUMENTS_BYTES_MAX: usize = 2048;
/// Maximum number of changes to virtual hosts in one metadata command. Other commands wait while it is applied.
pub const HOST_CHANGES_PER_COMMAND_MAX: usize = 250;
/// Maximum length of the regular expression in a policy or a permission.
pub const NAME_PATTERN_BYTES_MAX: usize = 4096;
/// Maximum size of such an expression after compilation.
pub const NAME_PATTERN_COMPILED_BYTES_MAX: usize = 4 << 20;
/// How often one match may backtrack. Enough to try every start and end in the longest name.
pub const NAME_PATTERN_BACKTRACKS_MAX: usize = 100_000;
/// Maximum total weight of the bindings of a consistent-hash exchange. A message costs one hash for each unit.
pub const HASH_WEIGHT_MAX: u32 = 10_000;
/// Maximum number of bindings, across all exchanges. This and the next two limits keep the metadata snapshot
/// much smaller than [`PEER_SNAPSHOT_BYTES_MAX`].
pub const BINDINGS_MAX: usize = 50_000;
/// Maximum length of routing keys and of the names of exchanges and queues, in bytes. Equal to the limit of
/// AMQP 0-9-1.
pub const ROUTING_NAME_BYTES_MAX: usize = 255;
/// Maximum total size of the names and values in a binding's arguments.
pub const BINDING_ARGUMENTS_BYTES_MAX: usize = 1024;
/// Time that a node can be unreachable before the cluster deletes the exclusive queues of the node's clients.
pub const EXCLUSIVE_QUEUES_KEPT_MS: u64 = 60_000;

/// Maximum size of a Kafka request. Same as Kafka's default for `socket.request.max.bytes`.
pub const KAFKA_REQUEST_BYTES_MAX: usize = 100 << 20;
/// Maximum number of requests in progress on a Kafka connection. Only produce requests are pipelined.
pub const KAFKA_PIPELINED_REQUESTS_MAX: usize = 64;
/// Maximum number of group members that the node remembers per Kafka connection.
pub const KAFKA_MEMBERS_PER_CONNECTION_MAX: usize = 1000;
/// Number of rejected batches from Kafka's clients that a node remembers, one for each combination of idempotent
/// producer and partition. It holds up to twice as many.
pub const KAFKA_REJECTED_PRODUCERS_MAX: usize = 50_000;
/// Maximum number of partitions across all fetch sessions on a node.
pub const KAFKA_SESSION_PARTITIONS_MAX: usize = 1 << 20;
/// Maximum number of topics or partitions that one Kafka request changes concurrently.
pub const KAFKA_CHANGES_AT_ONCE: usize = 16;
/// Maximum number of partitions per page of topic descriptions for Kafka clients. Same as Kafka's default for
/// `max.request.partition.size.limit`.
pub const KAFKA_PARTITIONS_PER_PAGE_MAX: usize = 2000;

/// Restore points use a pack for this long, or for `backup.retention.ms` if that is shorter. Erased records stay in the
/// bucket that much longer.
pub const PACK_REUSE_MS_MAX: u64 = 24 * 60 * 60 * 1000;
