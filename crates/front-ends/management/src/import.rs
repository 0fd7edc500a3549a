//! Imports a definitions file: checks all of it, then applies it in batches.
//!
//! An import is not atomic. It deletes nothing, and plans from the current state, so repeating it completes it.

use highwater_broker::{AccessRecords, BrokerError};
use highwater_definitions::{Change, DefinitionsFile, ImportOptions, Kind, Outcome, Plan, Report, Step};
use highwater_gateway::compute::in_place;
use highwater_routing::{HostChange, VirtualHosts};

use crate::session::Answer;
use crate::{ManagementError, ManagementSession};

/// The rights are checked again for each batch, and its queues have leaders before the next one starts.
const STEPS_PER_BATCH: usize = highwater_types::limits::HOST_CHANGES_PER_COMMAND_MAX;

impl ManagementSession {
    /// Imports a file for an administrator. If the report has a problem, nothing was changed. After an error, or if the
    /// future is dropped, a part may have been applied.
    pub fn import<'a>(&'a self, file: &'a [u8], options: &'a ImportOptions) -> Answer<'a, Report> {
        Box::pin(async move {
            let action = if options.is_dry_run { "check definitions" } else { "import definitions" };
            self.rights().require_administrator(&action)?;
            let _turn = self.turns.import.lock().await;
            self.broker.queues().catch_up().await?;
            if let Some(host) = &options.host {
                self.host(host).await?;
            }
            let mut file = in_place(|| DefinitionsFile::read(file, options));
            for object in &mut file.objects {
                self.prepare_user(object).await?;
            }
            let (access, authority) = self.session.accounts()?;
            let mut plan = Plan::new(
                VirtualHosts::clone(&self.broker.queues().hosts()),
                AccessRecords::clone(&access),
                authority,
            );
            let importer = self.session.for_import();
            let (steps, report) =
                in_place(|| self.acting_as(importer.for_dry_run()).check_file(file, &mut plan));
            if report.problems.is_empty() && !options.is_dry_run {
                self.acting_as(importer).apply(&steps, plan.hosts()).await.map_err(interrupted)?;
            }
            Ok(report)
        })
    }

    /// Returns the steps that change something.
    fn check_file(&self, file: DefinitionsFile, plan: &mut Plan) -> (Vec<Step>, Report) {
        let (mut steps, mut report) = file.plan(plan);
        steps.retain(|step| step.outcome != Outcome::Unchanged);
        // During an upgrade, the cluster would take the exchanges, and then refuse the users.
        let needs_hosts = HostChange::SetGlobalParameter { name: String::new(), value: None };
        if let Some((_, error)) = self.broker.queues().refusals(&[needs_hosts]).first() {
            report.problems.add(&error.message);
            steps.clear();
        }
        let (mut keys, mut changes) = (Vec::new(), Vec::new());
        for Step { key, change, outcome } in &steps {
            let Change::Host(change) = change else { continue };
            match self.check_change(key, change, plan.hosts()) {
                Err(error) => report.problems.add(&format!("{key}: {}", error.message)),
                Ok(()) if outcome.is_change() => {
                    keys.push(key);
                    changes.push((**change).clone());
                }
                Ok(()) => {}
            }
        }
        // Only the controller knows the topics, the nodes and the feature level.
        for (index, error) in self.broker.queues().refusals(&changes) {
            report.problems.add(&format!("{}: {}", keys[index], error.message));
        }
        if !report.problems.is_empty() {
            // A note could describe a queue that the client may not see.
            return (Vec::new(), Report { problems: report.problems, ..Report::default() });
        }
        if report.counts.contains_key(&Kind::User) && !self.rights().enforces_accounts() {
            report.note(Report::NOT_ENFORCED);
        }
        steps.retain(|step| step.outcome.is_change());
        (steps, report)
    }

    async fn apply(&self, steps: &[Step], planned: &VirtualHosts) -> Result<(), ManagementError> {
        let mut accounts = Vec::new();
        for batch in steps.chunks(STEPS_PER_BATCH) {
            let mut changes = Vec::new();
            for Step { key, change, .. } in batch {
                match change {
                    Change::Host(change) => {
                        self.check_change(key, change, planned)?;
                        changes.push((**change).clone());
                    }
                    Change::Account(edits) => accounts.extend_from_slice(edits),
                }
            }
            self.broker.queues().apply(changes).await?;
        }
        // Last, because the file may end the client's own login. New users also find their hosts complete.
        Ok(self.session.change_accounts(accounts).await?)
    }
}

fn interrupted(error: ManagementError) -> BrokerError {
    let error = BrokerError::from(error);
    let message = format!("the import may be incomplete, and repeating it adds the rest: {}", error.message);
    BrokerError { message, ..error }
}
