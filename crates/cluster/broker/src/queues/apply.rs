//! Commits changes to virtual hosts and their contents.

use futures_util::future::BoxFuture;
use highwater_controller::{HostStep, MetadataError};
use highwater_node_runtime::error::{BrokerError, refused};
use highwater_routing::{HostChange, HostName, Queue, RoutingChange};
use highwater_types::TopicId;
use highwater_types::limits::HOST_CHANGES_PER_COMMAND_MAX;

use super::{QueueError, Queues};

impl Queues {
    /// Commits any number of changes in order, and waits until new queues have leaders. On return, all reachable nodes
    /// route by them, so that a client can declare a queue on one node and publish on another.
    ///
    /// # Errors
    /// Returns an error if a change is rejected, or if the metadata cannot be changed. Earlier batches of
    /// [`HOST_CHANGES_PER_COMMAND_MAX`] changes then stay in effect.
    pub fn apply(&self, changes: Vec<HostChange>) -> BoxFuture<'_, Result<(), QueueError>> {
        Box::pin(async move {
            for batch in changes.chunks(HOST_CHANGES_PER_COMMAND_MAX) {
                let created = self.commit(batch).await?;
                self.topics.wait_for_leaders(&created).await?;
            }
            Ok(())
        })
    }

    /// Returns the positions of the changes that [`Queues::apply`] would reject, with the reasons. Changes nothing.
    pub fn refusals(&self, changes: &[HostChange]) -> Vec<(usize, BrokerError)> {
        let (image, mut steps) = (self.cluster.image(), Vec::new());
        for batch in changes.chunks(HOST_CHANGES_PER_COMMAND_MAX) {
            let prepared = self.steps(batch).and_then(|batch| {
                let command = image.command_for(batch.clone(), self.clock.latest());
                image.check_proposal(&command).map(|()| batch).map_err(|error| refused(&error))
            });
            match prepared {
                Ok(batch) => steps.extend(batch),
                Err(error) => return vec![(steps.len(), error)],
            }
        }
        image.rejected_steps(&steps).iter().map(|(at, error)| (*at, refused(error))).collect()
    }

    /// Commits one batch, and returns the topics that it has created.
    ///
    /// Validates the changes before proposing them, because a rejection by the metadata leader contains only a
    /// message and no AMQP reply code.
    pub(super) async fn commit(&self, changes: &[HostChange]) -> Result<Vec<TopicId>, QueueError> {
        let mut steps = match self.steps(changes) {
            Ok(steps) => steps,
            Err(_) => {
                self.topics.wait_for_first_voters(None, None).await;
                self.steps(changes)?
            }
        };
        if self.check(&steps).is_err() {
            self.cluster.refresh().await?;
            steps = self.steps(changes)?;
            self.check(&steps)?;
        }
        if changes.iter().any(declares_delayed_exchange) {
            self.ensure_delayed_topic().await?;
        }
        let command = self.cluster.image().command_for(steps.clone(), self.clock.latest());
        if let Err(refused) = self.cluster.propose(&command).await {
            // The metadata has changed since the check. Check again, to get an error with a reply code.
            self.cluster.wait_for_version(refused.metadata_version).await?;
            self.check(&steps)?;
            return Err(refused.into());
        }
        self.cluster.wait_for_other_nodes().await;
        let image = self.cluster.image();
        let drawn = steps.iter_mut().filter_map(|step| Some(declared(&mut step.change)?.1.topic));
        Ok(drawn.filter(|topic| image.topic(*topic).is_some()).collect())
    }

    fn check(&self, steps: &[HostStep]) -> Result<(), QueueError> {
        match self.cluster.image().rejected_steps(steps).into_iter().next() {
            None => Ok(()),
            Some((_, MetadataError::Routing(error))) => Err(error.into()),
            Some((_, error)) => Err(refused(&error).into()),
        }
    }

    /// Draws the ids of the queues' topics, and places them. An existing queue needs no place, so it can also be declared
    /// while there are too few nodes for a new one.
    fn steps(&self, changes: &[HostChange]) -> Result<Vec<HostStep>, BrokerError> {
        let mut steps: Vec<HostStep> =
            changes.iter().map(|change| HostStep { change: change.clone(), replicas: Vec::new() }).collect();
        let (hosts, mut unplaced, mut has_new) = (self.hosts(), Vec::new(), false);
        for HostStep { change, replicas } in &mut steps {
            if let Some((host, queue)) = declared(change) {
                queue.topic = TopicId::draw(&*self.random);
                has_new |= hosts.queue(host, &queue.name).is_none();
                unplaced.push(replicas);
            }
        }
        match self.topics.place_queues(unplaced.len() as u32) {
            Ok(places) => unplaced.into_iter().zip(places).for_each(|(replicas, place)| *replicas = place),
            Err(error) if has_new => return Err(error),
            Err(_) => {}
        }
        Ok(steps)
    }
}

fn declared(change: &mut HostChange) -> Option<(&HostName, &mut Queue)> {
    match change {
        HostChange::Routing { host, change: RoutingChange::DeclareQueue(queue) } => Some((host, queue)),
        _ => None,
    }
}

fn declares_delayed_exchange(change: &HostChange) -> bool {
    let HostChange::Routing { change, .. } = change else { return false };
    matches!(change, RoutingChange::DeclareExchange { properties, .. } if properties.is_delayed)
}
