//! The table of all routes. Requests are bound by it, and the OpenAPI document is generated from it.
//!
//! Invariant: `GET` changes nothing, because any web page can cause such a request.

use std::sync::LazyLock;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use highwater_gateway::compute::Effort;
use highwater_gateway::http_routes::RouteTable;
use highwater_proto::v1;
use http::Method;
use prost::Message as _;
use prost_reflect::{DynamicMessage, FieldDescriptor, MessageDescriptor, MethodDescriptor};

use self::Input::{Json, JsonOf, Query, Raw};
use crate::caller::Caller;
use crate::failure::Failure;
use crate::response::{self, Response};
use crate::{cluster, groups, openapi, queues, records, schema};

/// One method on one path.
pub(crate) struct Route {
    pub(crate) method: &'static str,
    /// A variable sets the field that has its name, or else the field `name`.
    pub(crate) path: &'static str,
    /// With `Request` at its end, this is the name of the request's message.
    pub(crate) operation: &'static str,
    pub(crate) input: Input,
    pub(crate) handler: Handler,
}

/// Source of the fields that are not in the path.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Input {
    Query,
    /// The body. There is no query, so that a password never ends up in the log of a proxy.
    Json,
    /// Like `Json`, for a request that only wraps this field.
    JsonOf(&'static str),
    /// The query, and the unchanged body for the field `body`.
    Raw,
}

#[derive(Clone, Copy)]
pub(crate) enum Handler {
    /// The gRPC method with the name of the operation.
    Grpc,
    /// A function of this crate, with the name of its response.
    Own(OwnHandler, &'static str),
    Tail,
}

/// Takes a request and the effort of converting it to its type. Returns the response's JSON.
type OwnHandler = fn(&Caller, DynamicMessage, Effort) -> BoxFuture<'_, Result<Bytes, Failure>>;

macro_rules! own {
    ($module:ident::$function:ident -> $response:ident) => {
        Handler::Own(
            |caller, request, effort| {
                Box::pin(async move {
                    let request = schema::PARSERS.run(effort, move || schema::typed(request)).await;
                    let answer: v1::$response = $module::$function(caller, request).await?;
                    let bytes = answer.encoded_len();
                    let to_text =
                        move || schema::to_json(schema::dynamic(stringify!($response), &answer)) + "\n";
                    Ok(response::print(caller, bytes, to_text).await)
                })
            },
            stringify!($response),
        )
    };
}

pub(crate) static ROUTES: &[Route] = &[
    route("GET", "/v1/topics", "ListTopics", Query),
    route("POST", "/v1/topics", "CreateTopic", Json),
    route("GET", "/v1/topics/{topic}", "GetTopic", Query).by(own!(records::get_topic -> TopicDescription)),
    route("DELETE", "/v1/topics/{topic}", "DeleteTopic", Query),
    route("PATCH", "/v1/topics/{topic}/configs", "AlterTopicConfigs", Json),
    route("POST", "/v1/topics/{topic}/partitions", "AddPartitions", Json),
    route("POST", "/v1/topics/{topic}/delete-records", "DeleteRecords", Json),
    route("POST", "/v1/topics/{topic}/erase-key", "EraseRecords", Json)
        .by(own!(records::erase -> EraseKeyResponse)),
    route("POST", "/v1/topics/{topic}/offsets", "ListOffsets", Json),
    route("GET", "/v1/topics/{topic}/partitions/{partition}/compaction", "DescribeCompaction", Query),
    route("POST", "/v1/topics/{topic}/partitions/{partition}/compaction", "CompactPartition", Query),
    route("PUT", "/v1/topics/{topic}/partitions/{partition}/leader", "TransferLeader", Json),
    route("POST", "/v1/topics/{topic}/partitions/{partition}/recover", "RecoverPartition", Json),
    route("GET", "/v1/topics/{topic}/records", "ReadRecords", Query).by(own!(records::read -> RecordPage)),
    route("POST", "/v1/topics/{topic}/records", "WriteRecords", Json)
        .by(own!(records::write -> WriteRecordsResponse)),
    route("POST", "/v1/topics/{topic}/record", "WriteRecord", Raw)
        .by(own!(records::write_one -> WrittenRecord)),
    route("POST", "/v1/topics/{topic}/writers", "InitWriter", Query),
    route("GET", "/v1/topics/{topic}/tail", "TailRecords", Query).by(Handler::Tail),
    route("GET", "/v1/time", "GetTime", Query).by(own!(records::get_time -> ParsedTime)),
    route("GET", "/v1/topic-descriptions", "DescribeTopics", Query),
    route("GET", "/v1/deleted-topics", "ListDeletedTopics", Query),
    route("POST", "/v1/deleted-topics/{topic}/undelete", "UndeleteTopic", Json),
    route("GET", "/v1/groups", "ListGroups", Query),
    route("GET", "/v1/groups/{group}", "DescribeGroup", Query),
    route("DELETE", "/v1/groups/{group}", "DeleteGroup", Query),
    route("DELETE", "/v1/groups/{group}/members/{member}", "RemoveGroupMember", Query),
    route("POST", "/v1/groups/{group}/poll", "Poll", Json).by(own!(groups::poll -> PolledPage)),
    route("POST", "/v1/groups/{group}/commit", "Commit", Json),
    route("GET", "/v1/groups/{group}/offsets", "FetchOffsets", Query),
    route("POST", "/v1/groups/{group}/offsets", "CommitOffsets", Json),
    route("POST", "/v1/groups/{group}/reset-offsets", "ResetOffsets", Json),
    route("POST", "/v1/groups/{group}/delete-offsets", "DeleteOffsets", Json),
    route("GET", "/v1/queues", "ListQueues", Query),
    route("POST", "/v1/queues", "CreateQueue", Json),
    route("GET", "/v1/queues/{queue}", "DescribeQueue", Query),
    route("PATCH", "/v1/queues/{queue}", "AlterQueue", Json),
    route("DELETE", "/v1/queues/{queue}", "DeleteQueue", Query),
    route("POST", "/v1/queues/{queue}/purge", "PurgeQueue", Query),
    route("POST", "/v1/queues/{queue}/redrive", "RedriveQueue", Query),
    route("GET", "/v1/queues/{queue}/bindings", "ListBindings", Query),
    route("POST", "/v1/queues/{queue}/bindings", "SubscribeQueue", Json),
    route("GET", "/v1/queues/{queue}/messages", "BrowseQueue", Query),
    route("POST", "/v1/queues/{queue}/messages", "EnqueueMessages", Json)
        .by(own!(queues::put -> PutMessagesResponse)),
    route("POST", "/v1/queues/{queue}/message", "EnqueueMessage", Raw)
        .by(own!(queues::put_one -> PutMessagesResponse)),
    route("POST", "/v1/queues/{queue}/writers", "InitQueueWriter", Query),
    route("POST", "/v1/queues/{queue}/take", "TakeMessage", Query)
        .by(own!(queues::take -> TakeMessageResponse)),
    route("POST", "/v1/queues/{queue}/held/{receipt}/ack", "AckMessage", Query)
        .by(own!(queues::ack -> StoredOutcome)),
    route("POST", "/v1/queues/{queue}/held/{receipt}/requeue", "RequeueMessage", Query)
        .by(own!(queues::requeue -> StoredOutcome)),
    route("POST", "/v1/queues/{queue}/held/{receipt}/reject", "RejectMessage", Json)
        .by(own!(queues::reject -> StoredOutcome)),
    route("POST", "/v1/queues/{queue}/held/{receipt}/extend", "ExtendMessage", Query)
        .by(own!(queues::extend -> StoredOutcome)),
    route("POST", "/v1/exchanges/{exchange}/messages", "RouteMessages", Json)
        .by(own!(queues::publish -> PublishMessagesResponse)),
    route("GET", "/v1/policies", "ListPolicies", Query),
    route("PUT", "/v1/policies/{name}", "SetPolicy", JsonOf("policy")),
    route("DELETE", "/v1/policies/{name}", "DeletePolicy", Query),
    route("GET", "/v1/exchanges", "ListExchanges", Query),
    route("GET", "/v1/virtual-hosts", "ListVirtualHosts", Query),
    route("GET", "/v1/definitions/{kind}", "ListDefinitions", Query),
    route("PUT", "/v1/definitions/{kind}", "SetDefinition", Json),
    route("DELETE", "/v1/definitions/{kind}", "DeleteDefinition", Query),
    route("POST", "/v1/import-definitions", "ImportDefinitions", Json),
    route("POST", "/v1/export-definitions", "ExportDefinitions", Json),
    route("GET", "/v1/subjects", "ListSubjects", Query),
    route("DELETE", "/v1/subjects/{subject}", "DeleteSchemaVersions", Query),
    route("POST", "/v1/subjects/{subject}/versions", "RegisterSchema", Json),
    route("GET", "/v1/subjects/{subject}/versions/{version}", "GetSchemaVersion", Query),
    route("POST", "/v1/subjects/{subject}/find", "FindSchema", Json),
    route("POST", "/v1/subjects/{subject}/check", "CheckSchemaCompatibility", Json),
    route("GET", "/v1/schemas", "ListSchemaVersions", Query),
    route("GET", "/v1/schemas/lookup", "GetSchema", Query),
    route("POST", "/v1/schemas/encode", "EncodeContent", Json).by(own!(records::encode -> EncodedContent)),
    route("POST", "/v1/schemas/import", "ImportSchemas", Json),
    route("GET", "/v1/schemas/settings", "GetSchemaSettings", Query),
    route("PATCH", "/v1/schemas/settings", "AlterSchemaSettings", Json),
    route("GET", "/v1/transactions", "ListTransactions", Query),
    route("GET", "/v1/transactions/{transactional_id}", "DescribeTransaction", Query),
    route("POST", "/v1/transactions/{transactional_id}/abort", "AbortTransaction", Json),
    route("POST", "/v1/transactions/{transactional_id}/init", "InitTransactions", Json),
    route("POST", "/v1/end-transaction", "EndTransaction", Json),
    route("GET", "/v1/restore-points", "ListRestorePoints", Query),
    route("POST", "/v1/restore-points", "CreateRestorePoint", Json),
    route("POST", "/v1/restore-points/verify", "VerifyRestorePoint", Json),
    route("POST", "/v1/topics/{topic}/restore", "RestoreTopic", Json),
    route("POST", "/v1/cluster/restore", "RestoreCluster", Json),
    route("GET", "/v1/cluster", "DescribeCluster", Query),
    route("GET", "/v1/cluster/status", "GetClusterStatus", Query),
    route("GET", "/v1/cluster/health", "GetHealth", Query).by(own!(cluster::health -> ClusterHealth)),
    route("GET", "/v1/cluster/settings", "DescribeClusterSettings", Query),
    route("PATCH", "/v1/cluster/settings", "AlterClusterSettings", Json),
    route("GET", "/v1/nodes/{node_id}", "DescribeNode", Query),
    route("DELETE", "/v1/nodes/{node_id}", "RemoveNode", Query),
    route("PUT", "/v1/nodes/{node_id}/mode", "SetNodeMode", Json),
    route("POST", "/v1/nodes/{node_id}/replace", "ReplaceNode", Json),
    route("GET", "/v1/reassignments", "ListReassignments", Query),
    route("POST", "/v1/reassignments", "ApplyReassignment", Json),
    route("POST", "/v1/reassignments/plan", "PlanReassignment", Json),
    route("POST", "/v1/reassignments/cancel", "CancelReassignments", Json),
    route("POST", "/v1/reassignments/unpin", "UnpinPartitions", Json),
    route("POST", "/v1/metric-history", "GetMetricHistory", Json),
    route("POST", "/v1/lags", "ListLags", Json),
    route("GET", "/v1/connections", "ListConnections", Query),
    route("GET", "/v1/rights", "GetRights", Query).by(own!(cluster::rights -> ClientRights)),
    route("GET", "/v1/users", "ListUsers", Query),
    route("PUT", "/v1/users/{user}", "SetUser", Json),
    route("DELETE", "/v1/users/{user}", "DeleteUser", Query),
    route("POST", "/v1/users/{user}/revoke-certificates", "RevokeCertificates", Query),
    route("GET", "/v1/access-rules", "ListAccessRules", Query),
    route("PATCH", "/v1/access-rules", "ChangeAccessRules", Json),
    route("GET", "/v1/quotas", "ListQuotas", Query),
    route("POST", "/v1/quotas", "SetQuota", JsonOf("quota")),
];

const fn route(method: &'static str, path: &'static str, operation: &'static str, input: Input) -> Route {
    Route { method, path, operation, input, handler: Handler::Grpc }
}

pub(crate) fn find(method: &Method, path: &str) -> Result<&'static Route, Failure> {
    static TABLE: LazyLock<RouteTable<&Route>> =
        LazyLock::new(|| RouteTable::new(ROUTES.iter().map(|route| (route.method, route.path, route))));
    // An empty name is no name.
    match if path.contains("//") { Err(Vec::new()) } else { TABLE.find(method.as_str(), path) } {
        Ok(route) => Ok(route),
        Err(allowed) if allowed.is_empty() => {
            Err(Failure::not_found(format!("there is no {method} {path}: {} lists all routes", openapi::PATH)))
        }
        Err(allowed) => Err(Failure::wrong_method(method.as_str(), path, allowed.into_iter())),
    }
}

impl Route {
    const fn by(self, handler: Handler) -> Self {
        Self { handler, ..self }
    }

    pub(crate) fn request(&self) -> MessageDescriptor {
        schema::message(&format!("{}Request", self.operation))
    }

    /// Returns the message whose fields the client sets.
    pub(crate) fn fields(&self) -> MessageDescriptor {
        let JsonOf(wrapped) = self.input else { return self.request() };
        let wrapped =
            self.request().get_field_by_name(wrapped).and_then(|field| field.kind().as_message().cloned());
        wrapped.expect("the table names a message field")
    }

    /// Returns the variables of the path: the number of the segment, the name, and the field.
    pub(crate) fn variables(&self) -> impl Iterator<Item = (usize, &'static str, FieldDescriptor)> {
        let message = self.fields();
        self.path.split('/').enumerate().filter_map(move |(number, segment)| {
            let name = segment.strip_prefix('{')?.strip_suffix('}')?;
            let field = message.get_field_by_name(name).or_else(|| message.get_field_by_name("name"));
            Some((number, name, field.expect("each variable of the table has a field")))
        })
    }

    /// Returns the fields that the query can set.
    pub(crate) fn parameters(&self) -> Vec<FieldDescriptor> {
        let is_parameter = |field: &FieldDescriptor| {
            matches!(self.input, Query | Raw)
                && field.name() != "body"
                && field.kind().as_message().is_none()
                && !self.has_variable(field)
        };
        self.fields().fields().filter(is_parameter).collect()
    }

    pub(crate) fn has_variable(&self, field: &FieldDescriptor) -> bool {
        self.variables().any(|(_, _, bound)| bound == *field)
    }

    pub(crate) fn grpc_method(&self) -> &'static MethodDescriptor {
        schema::methods()
            .iter()
            .find(|method| method.name() == self.operation)
            .expect("the table names a gRPC method")
    }

    pub(crate) async fn execute(
        &self,
        caller: Caller,
        request: DynamicMessage,
        effort: Effort,
    ) -> Result<Response, Failure> {
        let json = match self.handler {
            Handler::Grpc => {
                let answer = caller.unary(self.grpc_method(), request).await?;
                response::print(&caller, answer.encoded_len(), move || schema::to_json(answer) + "\n").await
            }
            Handler::Own(function, _) => function(&caller, request, effort).await?,
            Handler::Tail => return records::tail(caller, schema::typed(request)).await,
        };
        Ok(response::with_json(json))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_calls_of_client_libraries_have_no_route() {
        let unary =
            schema::methods().iter().filter(|method| !method.is_server_streaming()).map(MethodDescriptor::name);
        let mut without: Vec<_> =
            unary.filter(|name| ROUTES.iter().all(|route| route.operation != *name)).collect();
        // These have routes with text instead of bytes.
        without.retain(|name| {
            ![
                "Produce",
                "Write",
                "Fetch",
                "Read",
                "EraseKey",
                "PutMessages",
                "ImportMessages",
                "PublishMessages",
            ]
            .contains(name)
        });
        // These have routes for a single message.
        without.retain(|name| !["Take", "Extend", "Settle"].contains(name));
        // These serve `node prepare-stop`, `node advertise` and `apply`.
        without.retain(|name| {
            !["PrepareStop", "Advertise", "CheckPassword", "ListQueueSettings", "GetNodeDiagnostics"]
                .contains(name)
        });
        // With a link, a stolen cookie could renew itself forever.
        assert_eq!(without.extract_if(.., |name| *name == "CreateConsoleLink").count(), 1);
        assert_eq!(without, ["InitProducer", "JoinGroup", "Heartbeat", "LeaveGroup"]);
    }

    #[test]
    fn get_only_reads() {
        for route in ROUTES.iter().filter(|route| route.method == "GET") {
            let verbs = ["List", "Describe", "Get", "Fetch", "Read", "Tail", "Browse"];
            assert!(verbs.iter().any(|verb| route.operation.starts_with(verb)), "{}", route.operation);
        }
    }
}
