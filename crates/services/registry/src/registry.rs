//! The registry of one node: runs decisions off the async workers, and repeats them until one counts.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use highwater_broker::{Broker, BrokerError, SchemaChecks};
use highwater_gateway::access::Rights;
use highwater_gateway::compute::{ComputeThreads, Effort};
use highwater_gateway::forward::Forwarding;
use highwater_schemas::{Part, Schema, SchemaId, SchemaRef};
use highwater_types::{ErrorCode, wording};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::catalog::{Catalog, Change, Entry, Nonce};
use crate::decide::{Draft, Numbering, is_ahead_of_clock, refused};
use crate::definition::StoredSchema;
use crate::log::{Log, Outcome};
use crate::parsed_schemas::ParsedSchemas;
use crate::rights::{readable_schema, require_schema};
use crate::validation::Validator;

/// Parsing a large schema takes tens of megabytes for a moment.
static PARSERS: ComputeThreads = ComputeThreads::new(2);
/// Size of the requests that may wait for a parser. Thousands of usual ones fit.
const WAITING_BYTES_MAX: usize = 16 << 20;
/// Includes the creation of the topic, an election, and the changes that are ahead in line.
const CHANGE_WAIT: Duration = Duration::from_secs(25);
/// Making sure that the topic does not exist takes a write to the metadata. In a cluster without schemas, each page of
/// records with integer keys would cause one.
const NO_TOPIC_HOLDS_FOR: Duration = Duration::from_secs(5);
const CLOCK_POLL: Duration = Duration::from_millis(100);

/// The schema registry. Clones share the state. It has no task and no timer until somebody uses it.
#[derive(Clone)]
pub struct Registry(Arc<Shared>);

/// How much of a node's memory its registry may take.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RegistryMemory {
    /// Beyond this size of all texts and indexes, the node refuses to add more.
    pub stored_bytes: usize,
    /// For the cache of parsed schemas.
    pub parsed_bytes: usize,
}

struct Shared {
    broker: Arc<Broker>,
    log: Arc<Log>,
    parsed: Arc<ParsedSchemas>,
    stored_bytes_max: usize,
    waiting_bytes: Arc<Semaphore>,
    /// The broker has only a weak reference.
    _validator: Arc<dyn SchemaChecks>,
}

/// Decides one request. It runs again whenever another writer was first.
type Decide<T> = Arc<dyn Fn(&mut Draft<'_>) -> Result<T, BrokerError> + Send + Sync>;

impl Registry {
    /// Creates the registry, and lets it validate the broker's records.
    pub fn new(
        broker: Arc<Broker>,
        forwarding: Forwarding,
        memory: RegistryMemory,
        stopping: CancellationToken,
    ) -> Self {
        let log = Log::new(Arc::clone(&broker), forwarding, stopping);
        let parsed = Arc::new(ParsedSchemas::new(memory.parsed_bytes));
        let validator: Arc<dyn SchemaChecks> =
            Arc::new(Validator { log: Arc::clone(&log), parsed: Arc::clone(&parsed) });
        broker.partitions().use_schema_checks(Arc::downgrade(&validator));
        Self(Arc::new(Shared {
            broker,
            log,
            parsed,
            stored_bytes_max: memory.stored_bytes,
            waiting_bytes: Arc::new(Semaphore::new(WAITING_BYTES_MAX)),
            _validator: validator,
        }))
    }

    /// Returns the parsed schema of a record. Pass the time at which the record was fetched as `fresh_since`: the unknown
    /// ids of many records then share one question to the leader.
    ///
    /// # Errors
    /// Returns `UNKNOWN_SCHEMA`, `ACCESS_DENIED`, `INVALID_SCHEMA` for an imported one that cannot be parsed, or a
    /// retriable error.
    pub fn schema<'a>(
        &'a self,
        rights: &'a Rights,
        schema: SchemaRef,
        fresh_since: Instant,
    ) -> BoxFuture<'a, Result<(SchemaId, Arc<Schema>), BrokerError>> {
        Box::pin(async move {
            let fresh_since = match self.0.broker.topics().schemas_topic() {
                Some(_) => fresh_since,
                None => fresh_since.checked_sub(NO_TOPIC_HOLDS_FOR).unwrap_or(fresh_since),
            };
            let (catalog, stored) = self.stored(rights, schema, fresh_since).await?;
            Ok((stored.id, self.parse(catalog, stored).await?))
        })
    }

    /// Returns whether each subject of a schema that this node knows is named like one for values.
    pub fn is_only_for_values(&self, id: SchemaId) -> bool {
        self.0.log.catalog().uses(id).all(|version| Part::Value.has_subject(version.key.subject.as_str()))
    }

    /// Needs the leader only to be sure that a schema is unknown, or has no subject that the sender may read.
    pub(crate) async fn stored(
        &self,
        rights: &Rights,
        name: SchemaRef,
        fresh_since: Instant,
    ) -> Result<(Arc<Catalog>, Arc<StoredSchema>), BrokerError> {
        let mut catalog = self.0.log.catalog();
        if readable_schema(rights, &catalog, name).is_none() {
            catalog = self.0.log.catch_up(fresh_since).await?;
        }
        let stored = Arc::clone(require_schema(rights, &catalog, name)?);
        Ok((catalog, stored))
    }

    pub(crate) async fn parse(
        &self,
        catalog: Arc<Catalog>,
        schema: Arc<StoredSchema>,
    ) -> Result<Arc<Schema>, BrokerError> {
        if let Some(parsed) = self.0.parsed.kept(schema.id) {
            return parsed;
        }
        let parsed = Arc::clone(&self.0.parsed);
        PARSERS.run(Effort::Long, move || parsed.get(&catalog, &schema)).await
    }

    /// Returns a catalog with all changes that have been confirmed.
    pub(crate) async fn current(&self) -> Result<Arc<Catalog>, BrokerError> {
        self.0.log.catch_up(Instant::now()).await
    }

    /// Decides a request of the given size. Its changes are durable on return. After a retriable error, they may be too.
    pub(crate) async fn decide<T: Send + 'static>(
        &self,
        request_bytes: usize,
        decide: impl Fn(&mut Draft<'_>) -> Result<T, BrokerError> + Send + Sync + 'static,
    ) -> Result<T, BrokerError> {
        let memory = self.reserve(request_bytes)?;
        let decide: Decide<T> = Arc::new(move |draft| {
            // The request stays in line for a parser even if its client has left.
            let _held = &memory;
            decide(draft)
        });
        timeout(CHANGE_WAIT, self.decide_until_counted(decide)).await.map_err(|_| {
            let message =
                "the schema registry has not finished in time, and a change may still take effect: try again";
            BrokerError::new(ErrorCode::Timeout, message)
        })?
    }

    async fn decide_until_counted<T: Send + 'static>(&self, decide: Decide<T>) -> Result<T, BrokerError> {
        let Shared { broker, log, .. } = &*self.0;
        let mut catalog = self.current().await?;
        // Most requests change nothing, and need not wait for their turn.
        let mut writer = None;
        loop {
            let topic = broker.topics().schemas_topic();
            let numbering = Numbering {
                cluster: broker.cluster().identity().0,
                restored_at: topic.and_then(|topic| topic.restored_at),
                random: broker.random().next_u64(),
            };
            let decided_on = catalog.revision();
            let (registry, decide) = (self.clone(), Arc::clone(&decide));
            let (answer, changes) =
                PARSERS.run(Effort::Long, move || registry.draft(&catalog, numbering, &decide)).await?;
            if changes.is_empty() {
                return Ok(answer);
            }
            let turn = match writer.take() {
                Some(turn) => turn,
                None => log.writer().await,
            };
            if topic.is_none() {
                broker.topics().ensure_schemas_topic().await?;
            } else {
                if numbering.restored_at.is_some() {
                    self.wait_for_clock(&changes).await;
                }
                let entry = Entry { decided_on, nonce: Nonce(broker.random().next_u64()), changes };
                if turn.commit(&entry).await? == Outcome::Counted {
                    return Ok(answer);
                }
            }
            writer = Some(turn);
            catalog = log.catalog();
        }
    }

    fn draft<T>(
        &self,
        catalog: &Catalog,
        numbering: Numbering,
        decide: &Decide<T>,
    ) -> Result<(T, Vec<Change>), BrokerError> {
        let mut draft = Draft::new(catalog.clone(), &self.0.parsed, numbering);
        let answer = decide(&mut draft)?;
        if draft.catalog().memory_bytes() > catalog.memory_bytes().max(self.0.stored_bytes_max) {
            return Err(refused(format!(
                "the schemas have filled their {} of this node's memory: delete unused versions permanently, or give the \
                 nodes more memory",
                wording::bytes(self.0.stored_bytes_max as u64)
            )));
        }
        Ok((answer, draft.into_changes()))
    }

    async fn wait_for_clock(&self, changes: &[Change]) {
        let ids = changes.iter().filter_map(|change| match change {
            Change::AddSchema(schema) => Some(schema.id),
            _ => None,
        });
        let Some(highest) = ids.max() else { return };
        while is_ahead_of_clock(highest, self.0.broker.clock().now()) {
            sleep(CLOCK_POLL).await;
        }
    }

    fn reserve(&self, bytes: usize) -> Result<OwnedSemaphorePermit, BrokerError> {
        let bytes = bytes.min(WAITING_BYTES_MAX) as u32;
        Arc::clone(&self.0.waiting_bytes).try_acquire_many_owned(bytes).map_err(|_| {
            BrokerError::new(ErrorCode::Throttled, "too many large schemas wait to be parsed: try again")
        })
    }
}
