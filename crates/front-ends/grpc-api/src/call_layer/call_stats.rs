//! Number and duration of gRPC calls by method, for `/metrics`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use highwater_proto::DESCRIPTORS;
use highwater_types::{Histogram, LogThrottle, NodeId};
use prost::Message as _;
use prost_types::FileDescriptorSet;

/// When a disk hangs, thousands of calls become slow, and their warnings would drown out the one about the disk.
const WARNING_INTERVAL: Duration = Duration::from_secs(1);

/// Names of the gRPC status codes, indexed by code.
pub(super) const CODES: [&str; 17] = [
    "OK",
    "CANCELLED",
    "UNKNOWN",
    "INVALID_ARGUMENT",
    "DEADLINE_EXCEEDED",
    "NOT_FOUND",
    "ALREADY_EXISTS",
    "PERMISSION_DENIED",
    "RESOURCE_EXHAUSTED",
    "FAILED_PRECONDITION",
    "ABORTED",
    "OUT_OF_RANGE",
    "UNIMPLEMENTED",
    "INTERNAL",
    "UNAVAILABLE",
    "DATA_LOSS",
    "UNAUTHENTICATED",
];

/// Unary methods that can wait by design: for records, for changes or for data to be moved. Their calls are
/// never logged as slow.
const WAITING_METHODS: [&str; 9] =
    ["Fetch", "FetchPage", "Read", "Poll", "Take", "Heartbeat", "Birth", "RemoveNode", "TransferLeader"];

/// Upper bound of the first histogram bucket, in microseconds.
const TIME_FIRST_US: u64 = 64;

/// Statistics of all calls since the node started.
pub struct CallStats {
    pub(super) node: NodeId,
    /// Statistics of the API methods, by request path.
    methods: BTreeMap<String, Arc<MethodStats>>,
    /// Statistics of all other calls: health, reflection and unknown methods.
    other: Arc<MethodStats>,
    /// Number of calls since the node started. Also used to generate call ids.
    pub(super) begun: AtomicU64,
    /// Duration from which a call is logged as slow. Does not apply to methods that wait by design. Zero
    /// disables this logging.
    pub(super) slow: Duration,
    pub(super) warnings: LogThrottle,
}

/// Statistics of one method.
pub struct MethodStats {
    pub service: String,
    pub name: String,
    /// Whether the requests or responses of the method are streamed.
    pub is_stream: bool,
    /// Durations of the method's calls in microseconds. Not recorded for streams.
    pub duration_us: Histogram,
    pub(super) begun: AtomicU64,
    pub(super) ended: [AtomicU64; CODES.len()],
}

impl CallStats {
    /// Creates empty statistics for all methods in the API description compiled into the program.
    pub fn new(node: NodeId, slow: Duration) -> Arc<Self> {
        let described =
            FileDescriptorSet::decode(DESCRIPTORS).expect("the build wrote the description of the API");
        let mut methods = BTreeMap::new();
        for file in described.file {
            for service in &file.service {
                for method in &service.method {
                    let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                    let is_stream = method.client_streaming() || method.server_streaming();
                    methods.insert(path, Arc::new(MethodStats::new(service.name(), method.name(), is_stream)));
                }
            }
        }
        Arc::new(Self {
            node,
            methods,
            other: Arc::new(MethodStats::new("other", "other", true)),
            begun: AtomicU64::new(0),
            slow,
            warnings: LogThrottle::new(WARNING_INTERVAL),
        })
    }

    /// Returns the statistics of all methods.
    pub fn methods(&self) -> impl Iterator<Item = &MethodStats> {
        self.methods.values().chain([&self.other]).map(|method| &**method)
    }

    pub(super) fn method(&self, path: &str) -> &Arc<MethodStats> {
        self.methods.get(path).unwrap_or(&self.other)
    }
}

impl MethodStats {
    fn new(service: &str, name: &str, is_stream: bool) -> Self {
        Self {
            service: service.to_owned(),
            name: name.to_owned(),
            is_stream,
            duration_us: Histogram::new(TIME_FIRST_US),
            begun: AtomicU64::new(0),
            ended: Default::default(),
        }
    }

    /// Returns whether the method has been called.
    pub fn was_called(&self) -> bool {
        self.begun.load(Relaxed) > 0
    }

    /// Returns the number of calls in progress.
    pub fn open(&self) -> u64 {
        let ended: u64 = self.ended().map(|(_, count)| count).sum();
        // The counters are read with relaxed ordering, so `ended` might exceed `begun`.
        self.begun.load(Relaxed).saturating_sub(ended)
    }

    /// Returns the number of completed calls by status code. Omits codes that have not occurred.
    pub fn ended(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let counts = CODES.iter().zip(&self.ended).map(|(code, count)| (*code, count.load(Relaxed)));
        counts.filter(|(_, count)| *count > 0)
    }

    pub(super) fn may_wait(&self) -> bool {
        self.is_stream || WAITING_METHODS.contains(&self.name.as_str())
    }
}
