//! All settings of `serve`, in the order of the example file. The file format, the environment variables, the
//! flags, `--check` and the example file are all derived from this table.

use std::time::Duration;

use highwater_cli::serve_config::LogFormat;
use highwater_server::FEATURE_LEVEL_OLDEST;
use highwater_types::{NodeId, limits};

use super::setting::Default::{Is, Required, Unset};
use super::setting::Setting;
use super::value::Kind;

const MIB: u64 = 1 << 20;

/// All settings of `serve`. TOML requires settings without a table to come first.
pub(crate) const SETTINGS: &[Setting] = &[
    Setting {
        name: "standalone",
        kind: Kind::Switch,
        default: Is("false"),
        example: "true",
        documentation: "Runs a cluster of one node without logins, for development and tests in a container. Changes \
                        only defaults: node 1 serves all protocols and the console on all addresses, and creates \
                        the topics that Kafka clients ask for.",
        store: |config, value| config.is_standalone = value.switch(),
    },
    Setting {
        name: "insecure",
        kind: Kind::Switch,
        default: Is("false"),
        example: "true",
        documentation: "Accepts clients without a login, also from other machines: anyone who connects can \
                        read, write and delete everything. With certificates (tls), clients with and without \
                        TLS are served on the same ports, which helps while a cluster moves to TLS. The node \
                        warns at every start.",
        store: |config, value| config.node.insecure = value.switch(),
    },
    Setting {
        name: "node.id",
        kind: Kind::Number { min: 1, max: i64::MAX as u64 },
        default: Required,
        example: "1",
        documentation: "Number of the node, unique in the cluster. The number must not change while the data \
                        directory is in use.",
        store: |config, value| config.node.node = NodeId(value.number()),
    },
    Setting {
        name: "node.rack",
        kind: Kind::Name,
        default: Unset,
        example: "zone-a",
        documentation: "Location of the machine: a rack, a room or a zone. The replicas of a partition are \
                        spread over as many racks as possible.",
        store: |config, value| config.node.rack = Some(value.text()),
    },
    Setting {
        name: "data.dir",
        kind: Kind::Directory,
        default: Required,
        example: "/var/lib/highwater",
        documentation: "Directory for the node's data, created if it does not exist. Only one node may use \
                        it.",
        store: |config, value| config.node.data = value.text().into(),
    },
    Setting {
        name: "data.journal_dir",
        kind: Kind::Directory,
        default: Unset,
        example: "/mnt/journal/highwater",
        documentation: "Directory for the journal, on a disk of its own. The directory must exist, and be empty \
                        at first. The node moves its journal there, and then refuses to start without it. The \
                        path of data.dir moves the journal back. Without this setting, the journal is in \
                        data.dir.",
        store: |config, value| config.journal_dir = Some(value.text().into()),
    },
    Setting {
        name: "listen.grpc",
        kind: Kind::Listen,
        default: Is("127.0.0.1:7400"),
        example: "0.0.0.0:7400",
        documentation: "Address that clients connect to. Port 0 selects a free port.",
        store: |config, value| config.node.grpc = value.listen(),
    },
    Setting {
        name: "listen.peer",
        kind: Kind::Listen,
        default: Is("127.0.0.1:7401"),
        example: "0.0.0.0:7401",
        documentation: "Address that the cluster's other nodes connect to. Port 0 selects a free port.",
        store: |config, value| config.node.peer = value.listen(),
    },
    Setting {
        name: "listen.http",
        kind: Kind::Listen,
        default: Is("127.0.0.1:7402"),
        example: "0.0.0.0:7402",
        documentation: "Address for HTTP: /healthz reports whether the process is running, /readyz whether \
                        the node is ready, and /metrics returns its metrics. Port 0 selects a free port.",
        store: |config, value| config.node.http = value.listen(),
    },
    Setting {
        name: "listen.kafka",
        kind: Kind::Listen,
        default: Unset,
        example: "0.0.0.0:9092",
        documentation: "Address that Kafka clients connect to. Without it, the node does not serve them. Port 0 \
                        selects a free port.",
        store: |config, value| config.node.kafka = Some(value.listen()),
    },
    Setting {
        name: "listen.kafka_external",
        kind: Kind::Listen,
        default: Unset,
        example: "0.0.0.0:9094",
        documentation: "Second address for Kafka clients, for those outside the cluster's network. Those clients \
                        are told each node's advertise.kafka_external. Needs listen.kafka.",
        store: |config, value| config.node.kafka_external = Some(value.listen()),
    },
    Setting {
        name: "listen.amqp",
        kind: Kind::Listen,
        default: Unset,
        example: "0.0.0.0:5672",
        documentation: "Address that RabbitMQ's clients connect to. Without it, the node does not serve them. Port 0 \
                        selects a free port.",
        store: |config, value| config.node.amqp = Some(value.listen()),
    },
    Setting {
        name: "listen.management",
        kind: Kind::Listen,
        default: Unset,
        example: "0.0.0.0:15672",
        documentation: "Second address for HTTP, for tools that expect RabbitMQ's management API on port 15672. \
                        Needs http.api.",
        store: |config, value| config.node.management = Some(value.listen()),
    },
    Setting {
        name: "advertise.grpc",
        kind: Kind::Endpoint,
        default: Unset,
        example: "node-1.example.com:7400",
        documentation: "Address that clients are told to connect to, if it differs from listen.grpc. Required \
                        if that is an address such as 0.0.0.0, which stands for all addresses of the machine.",
        store: |config, value| config.node.advertised_grpc = Some(value.text()),
    },
    Setting {
        name: "advertise.peer",
        kind: Kind::Endpoint,
        default: Unset,
        example: "node-1.example.com:7401",
        documentation: "Address that other nodes are told to connect to, if it differs from listen.peer. \
                        Required if that is an address such as 0.0.0.0, which stands for all addresses of the \
                        machine.",
        store: |config, value| config.node.advertised_peer = Some(value.text()),
    },
    Setting {
        name: "advertise.kafka",
        kind: Kind::Endpoint,
        default: Unset,
        example: "node-1.example.com:9092",
        documentation: "Address that Kafka clients are told to connect to, if it differs from listen.kafka. \
                        Required if that is an address such as 0.0.0.0, which stands for all addresses of the \
                        machine.",
        store: |config, value| config.node.advertised_kafka = Some(value.text()),
    },
    Setting {
        name: "advertise.kafka_external",
        kind: Kind::Endpoint,
        default: Unset,
        example: "kafka-1.example.org:9094",
        documentation: "Address at which Kafka clients outside the cluster's network reach listen.kafka_external.",
        store: |config, value| config.node.advertised_kafka_external = Some(value.text()),
    },
    Setting {
        name: "advertise.grpc_external",
        kind: Kind::Endpoint,
        default: Unset,
        example: "kafka-1.example.org:7400",
        documentation: "Address at which clients outside the cluster's network reach listen.grpc. A client that is \
                        configured with such an address uses them for all nodes.",
        store: |config, value| config.node.advertised_grpc_external = Some(value.text()),
    },
    Setting {
        name: "tls.ca",
        kind: Kind::Pem,
        default: Unset,
        example: "/etc/highwater/ca.pem",
        documentation: "Certificates of the authorities that issued the certificates of nodes and users. With \
                        the three settings of this section, all connections use TLS, and clients log in with a \
                        certificate or a password. `highwater cluster prepare` writes them.",
        store: |config, value| config.node.tls.ca = Some(value.pem()),
    },
    Setting {
        name: "tls.certificate",
        kind: Kind::Pem,
        default: Unset,
        example: "/etc/highwater/node.pem",
        documentation: "Certificate of this node. The certificate contains the host in advertise.grpc and the \
                        URI highwater://node/ID. The node notices within ten seconds when the certificate \
                        changes.",
        store: |config, value| config.node.tls.certificate = Some(value.pem()),
    },
    Setting {
        name: "tls.key",
        kind: Kind::Pem,
        default: Unset,
        example: "/etc/highwater/node.key",
        documentation: "Private key of the certificate.",
        store: |config, value| config.node.tls.key = Some(value.pem()),
    },
    Setting {
        name: "oidc.issuer",
        kind: Kind::Name,
        default: Unset,
        example: "https://login.example.com/realms/main",
        documentation: "Identity provider whose tokens clients may log in with (OpenID Connect). The address must \
                        be exactly as in the claim iss of its tokens.",
        store: |config, value| config.node.oidc.issuer = Some(value.text()),
    },
    Setting {
        name: "oidc.audience",
        kind: Kind::Name,
        default: Unset,
        example: "highwater",
        documentation: "Name of this cluster at the identity provider. Tokens whose audience claim does not \
                        contain it are rejected.",
        store: |config, value| config.node.oidc.audience = Some(value.text()),
    },
    Setting {
        name: "oidc.audience_claim",
        kind: Kind::Name,
        default: Is("aud"),
        example: "client_id",
        documentation: "Claim that must contain the audience. The access tokens of Amazon Cognito have client_id \
                        instead of aud.",
        store: |config, value| config.node.oidc_audience_claim = value.text(),
    },
    Setting {
        name: "oidc.user_claim",
        kind: Kind::Name,
        default: Is("sub"),
        example: "preferred_username",
        documentation: "Claim that contains the user's name. Users must not be able to choose its value \
                        themselves.",
        store: |config, value| config.node.oidc.user_claim = value.text(),
    },
    Setting {
        name: "oidc.keys",
        kind: Kind::Name,
        default: Unset,
        example: "/etc/highwater/jwks.json",
        documentation: "Public keys of the identity provider (JSON Web Key Set): a file or an https:// \
                        address. If this is not set, the node gets the address from the issuer. Changes apply \
                        within ten seconds, or as soon as a token refers to a new key.",
        store: |config, value| config.node.oidc.keys = Some(value.text()),
    },
    Setting {
        name: "oidc.ca",
        kind: Kind::Pem,
        default: Unset,
        example: "/etc/highwater/company-ca.pem",
        documentation: "Certificates of the authorities that issued the certificate of the identity \
                        provider's server. If this is not set, the node uses the authorities that this \
                        machine trusts.",
        store: |config, value| config.node.oidc.ca = Some(value.pem()),
    },
    Setting {
        name: "cluster.seeds",
        kind: Kind::Endpoints,
        default: Is(""),
        example: "node-1.example.com:7400,node-2.example.com:7400",
        documentation: "gRPC addresses of nodes whose cluster this node joins. One reachable seed is enough. \
                        With several, the node does not depend on a single machine.",
        store: |config, value| config.node.seeds = value.endpoints(),
    },
    Setting {
        name: "cluster.first_voters",
        kind: Kind::Voters,
        default: Is(""),
        example: "1@node-1.example.com:7400,2@node-2.example.com:7400,3@node-3.example.com:7400",
        documentation: "The nodes that create a new cluster, with their gRPC addresses: one, three or five, \
                        and the same list on each node. The first one creates the cluster once all other \
                        nodes and all seeds report that they do not belong to a cluster. If one of them does, \
                        the first one joins that cluster instead. The other nodes join the first one. Only a \
                        node without data reads this list. If it is empty, such a node waits until one of its \
                        seeds belongs to a cluster or `highwater cluster init` creates one.",
        store: |config, value| config.node.first_voters = value.voters(),
    },
    Setting {
        name: "cluster.feature_level_max",
        // Levels that this build does not know are valid, so that one file can serve two versions.
        kind: Kind::Number { min: FEATURE_LEVEL_OLDEST as u64, max: 1000 },
        default: Unset,
        example: "21",
        documentation: "Holds the cluster's feature level, so that you can go back to the old version after the \
                        last node is upgraded. Set it to the level in `highwater cluster status`. The setting \
                        never lowers the level. Once no node has this setting, the level rises to the newest one \
                        that all nodes support.",
        store: |config, value| {
            let level = u32::try_from(value.number()).expect("the setting's largest value fits");
            config.node.feature_level_max = Some(level);
        },
    },
    Setting {
        name: "topic.partitions",
        kind: Kind::Number { min: 1, max: limits::PARTITIONS_PER_TOPIC_MAX as u64 },
        default: Is("1"),
        example: "4",
        documentation: "Number of partitions of new topics, unless the request specifies it.",
        store: |config, value| {
            config.node.default_partitions =
                u32::try_from(value.number()).expect("the setting's largest value fits");
        },
    },
    Setting {
        name: "topic.replication_factor",
        kind: Kind::Number { min: 1, max: limits::NODES_PER_CLUSTER_MAX as u64 },
        default: Unset,
        example: "3",
        documentation: "Number of replicas of each partition of new topics, unless the request specifies it. \
                        If this is not set, it is the number of nodes in the cluster, but at most three. The \
                        first consumer group creates the topic __groups, which stores all offsets. If the \
                        cluster had fewer than three nodes at that time, `highwater reassign plan \
                        --replication-factor __groups=3` adds replicas.",
        store: |config, value| {
            let replicas = u32::try_from(value.number()).expect("the setting's largest value fits");
            config.node.default_replication_factor = Some(replicas);
        },
    },
    Setting {
        name: "topic.auto_create",
        kind: Kind::Switch,
        default: Is("false"),
        example: "true",
        documentation: "Creates a topic when a Kafka client asks for one that does not exist, like Kafka's \
                        auto.create.topics.enable. Clients of the gRPC API always create topics explicitly.",
        store: |config, value| config.node.auto_create_topics = value.switch(),
    },
    Setting {
        name: "kafka.broker_ids_from_zero",
        kind: Kind::Switch,
        default: Is("false"),
        example: "true",
        documentation: "Kafka clients see node 1 as broker 0, node 2 as broker 1, and so on, for programs and \
                        scripts that expect a broker 0. Use the same value on all nodes, and change it only \
                        while no Kafka client is connected.",
        store: |config, value| config.node.broker_ids_from_zero = value.switch(),
    },
    Setting {
        name: "kafka.allow_plaintext_passwords",
        kind: Kind::Switch,
        default: Is("false"),
        example: "true",
        documentation: "Kafka clients may log in with PLAIN and OAUTHBEARER without TLS (SASL_PLAINTEXT), for \
                        example behind a proxy that ends TLS. Anyone on the network path can then read their \
                        passwords and tokens.",
        store: |config, value| config.node.allows_plaintext_passwords = value.switch(),
    },
    Setting {
        name: "amqp.allow_plaintext_passwords",
        kind: Kind::Switch,
        default: Is("false"),
        example: "true",
        documentation: "On a node with certificates, the AMQP port and the management port also accept clients \
                        without TLS. Those clients must still log in. Anyone on the network path can then read \
                        their passwords and messages.",
        store: |config, value| config.node.amqp_allows_plaintext_passwords = value.switch(),
    },
    Setting {
        name: "definitions.file",
        kind: Kind::File,
        default: Unset,
        example: "/etc/highwater/definitions.json",
        documentation: "A definitions file of RabbitMQ, which the node imports at each start before it is ready. \
                        A bad file stops the start.",
        store: |config, value| config.node.definitions = Some(value.text().into()),
    },
    Setting {
        name: "definitions.skip_unsupported",
        kind: Kind::Switch,
        default: Is("false"),
        example: "true",
        documentation: "Leave out that file's shovels, federation and exchanges of unknown types, with a warning \
                        for each.",
        store: |config, value| config.node.skips_unsupported_definitions = value.switch(),
    },
    Setting {
        name: "apply.file",
        kind: Kind::File,
        default: Unset,
        example: "/etc/highwater/objects.toml",
        documentation: "A file or directory for `highwater apply`. At each start, the node creates the topics, \
                        queues and users in it that are missing, before it is ready. The node changes and \
                        deletes nothing. A bad file stops the start.",
        store: |config, value| config.apply_file = Some(value.text().into()),
    },
    Setting {
        name: "http.api",
        kind: Kind::Switch,
        default: Is("false"),
        example: "true",
        documentation: "The HTTP port also serves the console and the API. Clients can then read and change there \
                        all that they can over gRPC, so check who reaches that port.",
        store: |config, value| config.node.http_api = value.switch(),
    },
    Setting {
        name: "http.hosts",
        kind: Kind::Hosts,
        default: Is(""),
        example: "highwater,node-1.example.com",
        documentation: "Names by which clients may reach the HTTP API without a login. IP addresses and \
                        localhost always work, and * stands for all names without a dot. Any other name might \
                        belong to a foreign web page.",
        store: |config, value| config.node.http_hosts = value.endpoints(),
    },
    Setting {
        name: "groups.session_timeout",
        kind: Kind::Duration { min: Duration::from_millis(100), max: Duration::from_secs(30 * 60) },
        default: Is("15s"),
        example: "45s",
        documentation: "If a member of a consumer group sends no heartbeat for this time, it is removed, and \
                        its partitions go to other members. Members send five heartbeats in that time. The \
                        setting of the group's coordinator applies, so use the same value on all nodes. Lower \
                        it only while groups have no members, because existing members keep using the old \
                        value.",
        store: |config, value| {
            config.node.groups = config.node.groups.clone().with_session_timeout(value.duration());
        },
    },
    Setting {
        name: "groups.classic_session_timeout_min",
        kind: Kind::Duration { min: Duration::from_millis(100), max: Duration::from_secs(30 * 60) },
        default: Is("6s"),
        example: "1s",
        documentation: "Minimum session.timeout.ms of Kafka consumers that use the classic group protocol, like \
                        Kafka's group.min.session.timeout.ms. With a shorter timeout, other members take over \
                        sooner from a consumer that has failed, but a short pause of a consumer is enough to \
                        cause a rebalance.",
        store: |config, value| config.node.groups.classic_session_timeout_min = value.duration(),
    },
    Setting {
        name: "groups.initial_rebalance_delay",
        kind: Kind::Duration { min: Duration::ZERO, max: Duration::from_secs(60) },
        default: Is("100ms"),
        example: "3s",
        documentation: "How long an empty group with Kafka's classic protocol waits for more members before it \
                        assigns partitions, like Kafka's group.initial.rebalance.delay.ms. Each member that \
                        joins later causes another rebalance, so raise this if many consumers start within a \
                        few seconds.",
        store: |config, value| config.node.groups.initial_rebalance_delay = value.duration(),
    },
    Setting {
        name: "groups.offsets_retention",
        kind: Kind::Duration {
            min: Duration::from_secs(60),
            // Ten years of 365.25 days, which is how `10years` is parsed.
            max: Duration::from_secs(10 * 31_557_600),
        },
        default: Is("7days"),
        example: "30days",
        documentation: "How long a consumer group's offsets are kept after its last member left, or after the \
                        last commit if it had no members. Unless the members are Kafka's clients, offsets also outlast the \
                        topic's retention by this time.",
        store: |config, value| config.node.groups.offsets_retention = value.duration(),
    },
    Setting {
        name: "groups.members_max",
        kind: Kind::Number { min: 1, max: limits::GROUP_MEMBERS_MAX as u64 },
        default: Is("10000"),
        example: "100",
        documentation: "Maximum number of members of a consumer group.",
        store: |config, value| {
            config.node.groups.members_max =
                usize::try_from(value.number()).expect("the setting's largest value fits");
        },
    },
    Setting {
        name: "groups.shards",
        kind: Kind::Number { min: 1, max: 1000 },
        default: Is("16"),
        example: "64",
        documentation: "Number of shards into which consumer groups are divided. Each shard has its own \
                        coordinator. The value of the node that handles the cluster's first group applies, \
                        and never changes afterwards.",
        store: |config, value| {
            config.node.group_shards = u32::try_from(value.number()).expect("the setting's largest value fits");
        },
    },
    Setting {
        name: "limits.connections",
        kind: Kind::Number { min: 1, max: 1_000_000 },
        default: Is("10000"),
        example: "1000",
        documentation: "Maximum number of client connections per listener. Each needs a file descriptor.",
        store: |config, value| {
            config.node.connections_max =
                usize::try_from(value.number()).expect("the setting's largest value fits");
        },
    },
    Setting {
        name: "memory.bytes_max",
        kind: Kind::Bytes { min: 256 * MIB, max: 64 << 40 },
        default: Unset,
        example: "4GiB",
        documentation: "Memory that the node plans with. If this is not set, it is the limit of the node's \
                        cgroup, or else the machine's memory. Set it if the node shares that memory with other \
                        programs.",
        store: |config, value| config.node.memory_bytes_max = Some(value.number()),
    },
    Setting {
        name: "storage.url",
        kind: Kind::Bucket,
        default: Unset,
        example: "file:///mnt/highwater",
        documentation: "Bucket for backups and tiered topics, the same on all nodes: s3://BUCKET/FOLDER?region=NAME, \
                        with &endpoint=https://HOST outside AWS, or a shared directory. The keys come from \
                        AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.",
        store: |config, value| config.node.storage_url = value.text().parse().ok(),
    },
    Setting {
        name: "storage.restore_url",
        kind: Kind::Bucket,
        default: Unset,
        example: "file:///mnt/highwater-old",
        documentation: "A further bucket to restore from, the same on all nodes. The nodes only read this \
                        bucket, and copy what they restore to storage.url. If the bucket has other keys, set \
                        RESTORE_AWS_ACCESS_KEY_ID and RESTORE_AWS_SECRET_ACCESS_KEY.",
        store: |config, value| config.node.storage_restore_url = value.text().parse().ok(),
    },
    Setting {
        name: "journal.file_bytes",
        // The default is also the maximum, because the size of the disk reserve is calculated from it.
        kind: Kind::Bytes { min: limits::JOURNAL_FILE_BYTES_MIN, max: limits::JOURNAL_FILE_BYTES },
        default: Is("64MiB"),
        example: "32MiB",
        documentation: "Size of a journal file. Files are filled with zeros before their first use, and \
                        reused. A disk below 1 GiB gets the smallest files and checkpoints.",
        store: |config, value| config.node.journal.file_bytes = value.number(),
    },
    Setting {
        name: "journal.checkpoint_bytes",
        kind: Kind::Bytes { min: 16 * MIB, max: limits::JOURNAL_CHECKPOINT_BYTES },
        default: Is("128MiB"),
        example: "32MiB",
        documentation: "Bytes written to the journal between two checkpoints. After a crash, the node reads \
                        about this much when it starts. Smaller values make this faster, but cause more \
                        writes.",
        store: |config, value| config.node.journal.checkpoint_bytes = value.number(),
    },
    Setting {
        name: "journal.bytes_max",
        kind: Kind::Bytes { min: 2 * limits::JOURNAL_CHECKPOINT_BYTES, max: 64 << 30 },
        default: Is("1GiB"),
        example: "512MiB",
        documentation: "Size of the journal at which producers must wait for the current checkpoint. The size \
                        limits the disk space that the journal uses and the time that a start can take.",
        store: |config, value| config.node.journal.bytes_max = value.number(),
    },
    Setting {
        name: "replication.catch_up_rate",
        kind: Kind::Bytes { min: 0, max: 1 << 40 },
        default: Is("64MiB"),
        example: "16MiB",
        documentation: "Maximum total rate, in bytes per second, for replicas that are catching up with \
                        partitions led by this node and for repairs of this node's damaged records. The rate \
                        applies to new, moved and restarted replicas, never to in-sync replicas. 0 means no \
                        limit.",
        store: |config, value| config.node.catch_up_bytes_per_second = value.number(),
    },
    Setting {
        name: "scrub.rate",
        kind: Kind::Bytes { min: 0, max: 1 << 40 },
        default: Is("8MiB"),
        example: "32MiB",
        documentation: "Rate at which stored records are read and checked in the background, in bytes per \
                        second. Damage is then found and repaired before the records are needed. From 8MiB on, \
                        a node reads faster if a pass would take over a week. 0 turns this off.",
        store: |config, value| config.node.scrub_bytes_per_second = value.number(),
    },
    Setting {
        name: "log.level",
        kind: Kind::LogFilter,
        default: Is("info"),
        example: "warn,highwater_storage=debug,openraft=warn",
        documentation: "What is logged to stderr. The Raft library openraft logs nothing unless it is named \
                        here, because the node reports the events that matter itself.",
        store: |config, value| config.log_level = value.text(),
    },
    Setting {
        name: "log.format",
        kind: Kind::Word(&["text", "json"]),
        default: Is("text"),
        example: "json",
        documentation: "Format of log lines: text for people, json for programs. With json, all output of the \
                        running node consists of log lines.",
        store: |config, value| {
            config.log_format = if value.text() == "json" { LogFormat::Json } else { LogFormat::Text };
        },
    },
    Setting {
        name: "log.slow_calls",
        kind: Kind::Duration { min: Duration::ZERO, max: Duration::from_secs(60 * 60) },
        default: Is("5s"),
        example: "500ms",
        documentation: "Calls that take at least this long are logged as slow, with their caller and their \
                        topic or group. At most one call is logged per second. Calls that wait on purpose do \
                        not count. 0s turns this off.",
        store: |config, value| config.node.slow_call = value.duration(),
    },
    Setting {
        name: "telemetry.otlp_endpoint",
        kind: Kind::Endpoint,
        default: Unset,
        example: "collector.example.com:4317",
        documentation: "OpenTelemetry collector that receives traces of calls, by OTLP over gRPC without TLS. \
                        Without it, calls are not traced.",
        store: |config, value| config.otlp_endpoint = Some(value.text()),
    },
    Setting {
        name: "telemetry.sample_ratio",
        kind: Kind::Share,
        default: Is("1"),
        example: "0.01",
        documentation: "Fraction of calls that are traced. For a call with a W3C traceparent header, that \
                        header decides instead.",
        store: |config, value| config.trace_share = value.share(),
    },
    Setting {
        name: "shutdown.deadline",
        kind: Kind::Duration { min: Duration::ZERO, max: Duration::from_secs(60 * 60) },
        default: Is("10s"),
        example: "30s",
        documentation: "How long a stopping node waits for calls in progress. The final checkpoint takes \
                        additional time.",
        store: |config, value| config.node.shutdown_deadline = value.duration(),
    },
    Setting {
        name: "maintenance.interval",
        kind: Kind::Duration { min: Duration::from_millis(10), max: Duration::from_secs(60 * 60) },
        default: Is("10s"),
        example: "1m",
        documentation: "Interval at which retention and other maintenance check every partition.",
        store: |config, value| config.node.maintenance_interval = value.duration(),
    },
];

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use highwater_cli::serve_config::ServeConfig;
    use highwater_server::NodeConfig;

    use super::*;

    #[test]
    fn every_default_and_example_parses_and_is_stored() {
        for setting in SETTINGS {
            let Setting { name, kind, .. } = setting;
            let mut config = ServeConfig::blank();
            if let Is(default) = setting.default {
                let value = kind.parse(default).unwrap_or_else(|| panic!("{name}: {default}"));
                assert_eq!(value.to_string(), default, "{name}");
                (setting.store)(&mut config, value);
            }
            let before = format!("{config:?}");
            assert_ne!(setting.default, Is(setting.example), "{name}");
            let value = kind.parse(setting.example).unwrap_or_else(|| panic!("{name}: {}", setting.example));
            (setting.store)(&mut config, value);
            // `node.id` is skipped, because its example, 1, is also the node id of a blank configuration.
            if *name != "node.id" {
                assert_ne!(format!("{config:?}"), before, "{name} is not stored");
            }
        }
    }

    #[test]
    fn names_variables_and_flags_are_unique() {
        for name_of in [Setting::variable, Setting::flag, |setting: &Setting| setting.name.to_owned()] {
            let names: BTreeSet<String> = SETTINGS.iter().map(name_of).collect();
            assert_eq!(names.len(), SETTINGS.len());
        }
    }

    #[test]
    fn defaults_match_the_default_node_configuration() {
        let mut config = ServeConfig::blank();
        for setting in SETTINGS {
            if let Is(default) = setting.default {
                (setting.store)(&mut config, setting.kind.parse(default).expect("the default is of its kind"));
            }
        }
        // `serve` has the socket for the administrator; nodes that programs embed have not.
        let expected = NodeConfig { admin_socket: true, ..NodeConfig::local("".into()) };
        assert_eq!(format!("{:?}", config.node), format!("{expected:?}"));
    }
}
