//! Keeps quiet streams open behind proxies, which do not count HTTP/2 pings as activity.
//!
//! A heartbeat repeats what the client knows already, because clients may fail on a message of an unknown kind. It
//! never looks like a confirmation. A stream without such a message has heartbeats only on request.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use highwater_proto::{HEARTBEATS_KEY, v1};
use tokio::time::{Instant, Sleep, sleep_until};
use tonic::{Request, Response};

use super::ResponseStream;

/// Well below the usual idle timeouts of HAProxy (50 s) and nginx (60 s).
const INTERVAL: Duration = Duration::from_secs(10);

/// The heartbeats of one stream.
pub(crate) struct Heartbeats<M> {
    current: Option<M>,
    /// Returns the new heartbeat if a message changes it.
    after: fn(&M) -> Option<M>,
}

impl Heartbeats<v1::TakeMessagesResponse> {
    pub(crate) fn repeating_started() -> Self {
        Self {
            current: None,
            after: |sent| {
                matches!(sent.message, Some(v1::take_messages_response::Message::Started(_)))
                    .then(|| sent.clone())
            },
        }
    }
}

impl<M: Clone + Default + Send + 'static> Heartbeats<M> {
    /// Empty messages, if the client has asked for them.
    pub(crate) fn on_request<T>(request: &Request<T>) -> Self {
        let is_wanted =
            request.metadata().get(HEARTBEATS_KEY).is_some_and(|value| value.as_encoded_bytes() == b"true");
        Self { current: is_wanted.then(M::default), after: |_| None }
    }

    pub(crate) fn add_to(self, response: Response<ResponseStream<M>>) -> Response<ResponseStream<M>> {
        let (Self { mut current, after }, mut silence) = (self, Silence::begin());
        response.map(move |mut messages| {
            stream::poll_fn(move |context| {
                if let Poll::Ready(next) = messages.poll_next_unpin(context) {
                    silence.restart();
                    if let Some(Ok(message)) = &next
                        && let Some(heartbeat) = after(message)
                    {
                        current = Some(heartbeat);
                    }
                    return Poll::Ready(next);
                }
                let Some(heartbeat) = &current else { return Poll::Pending };
                silence.poll_long(context).map(|()| Some(Ok(heartbeat.clone())))
            })
            .boxed()
        })
    }
}

/// The time since a stream's last message.
pub(crate) struct Silence {
    since: Instant,
    /// Moved only when it fires, so that a message costs no timer.
    timer: Pin<Box<Sleep>>,
}

impl Silence {
    pub(crate) fn begin() -> Self {
        let since = Instant::now();
        Self { since, timer: Box::pin(sleep_until(since + INTERVAL)) }
    }

    pub(crate) fn restart(&mut self) {
        self.since = Instant::now();
    }

    /// Waits until a heartbeat is due, and restarts. Cancel-safe.
    pub(crate) async fn long(&mut self) {
        poll_fn(|context| self.poll_long(context)).await;
    }

    fn poll_long(&mut self, context: &mut Context<'_>) -> Poll<()> {
        loop {
            ready!(self.timer.as_mut().poll(context));
            if self.since.elapsed() >= INTERVAL {
                self.restart();
                return Poll::Ready(());
            }
            self.timer.as_mut().reset(self.since + INTERVAL);
        }
    }
}
