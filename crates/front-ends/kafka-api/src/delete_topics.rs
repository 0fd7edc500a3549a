//! `DeleteTopics`: deletes topics by name or by id.

use futures_util::{StreamExt as _, stream};
use highwater_gateway::{Grant, to};
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::delete_topics::{
    DeletableTopicResult, DeleteTopicState, DeleteTopicsRequest, DeleteTopicsResponse,
};
use highwater_types::TopicId;
use highwater_types::limits::KAFKA_CHANGES_AT_ONCE;
use uuid::Uuid;

use crate::errors;
use crate::handler::{Call, Handler};
use crate::rejection::{Rejection, duplicate, outcome, remove_duplicates};

type FoundTopic<'a> = (Grant<'a, to::DeleteTopic>, TopicId);

impl Handler {
    pub(crate) async fn delete_topics(
        &self,
        call: &Call,
        request: DeleteTopicsRequest,
    ) -> DeleteTopicsResponse {
        let named = request.topic_names.into_iter();
        let named = named.map(|name| DeleteTopicState { name: Some(name), topic_id: Uuid::nil() });
        let (mut topics, mut responses) = (Vec::new(), Vec::new());
        for asked in request.topics.into_iter().chain(named) {
            match self.find_topic(call, &asked) {
                Ok(found) => topics.push(found),
                Err(rejection) => responses.push(result(asked.name, asked.topic_id, Err(rejection))),
            }
        }
        for name in remove_duplicates(&mut topics, |(grant, _)| grant.name()) {
            responses.push(result(Some(name), Uuid::nil(), Err(duplicate())));
        }
        let deleted = Vec::from_iter(topics.into_iter().map(delete));
        let deleted: Vec<DeletableTopicResult> =
            stream::iter(deleted).buffered(KAFKA_CHANGES_AT_ONCE).collect().await;
        responses.extend(deleted);
        DeleteTopicsResponse { responses, ..Default::default() }
    }

    /// Returns the topic that a request identifies by either name or id.
    fn find_topic<'a>(&self, call: &'a Call, asked: &DeleteTopicState) -> Result<FoundTopic<'a>, Rejection> {
        match (&asked.name, asked.topic_id) {
            (Some(name), id) if id.is_nil() => {
                let grant = call.session.grant_deletion(name)?;
                let id = grant.topic_id()?;
                Ok((grant, id))
            }
            (None, id) if !id.is_nil() => {
                let name = self.gateway.cluster().topic_name(TopicId(id)).ok_or_else(|| {
                    Rejection::new(Kafka::UnknownTopicId, format!("there is no topic with id {id}"))
                })?;
                // The client must not learn the name.
                let denied = |error| {
                    Rejection::new(errors::admin_code(&error), "the user has no right to delete this topic")
                };
                Ok((call.session.grant_deletion(&name).map_err(denied)?, TopicId(id)))
            }
            _ => {
                let message = "a topic must be identified by either its name or its id";
                Err(Rejection::new(Kafka::InvalidRequest, message))
            }
        }
    }
}

async fn delete((grant, id): FoundTopic<'_>) -> DeletableTopicResult {
    let deleted = grant.delete(Some(id)).await;
    result(Some(grant.name().to_owned()), id.0, deleted.map(drop).map_err(Rejection::from))
}

fn result(name: Option<String>, topic_id: Uuid, deleted: Result<(), Rejection>) -> DeletableTopicResult {
    let (error_code, error_message) = outcome(deleted);
    DeletableTopicResult { name, topic_id, error_code, error_message }
}
