//! `highwater backup verify`: lets a node check all objects of a restore point.

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{bytes, counted, print_json, print_text, say};
use highwater_client::{Client, v1};
use serde_json::json;

use super::{PointArgs, exactly, named, point_json};
use crate::wait::{PollResult, Wait};

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater backup verify",
    "highwater backup verify --point 812 --skip 40000         # continue after an interruption",
))]
pub struct VerifyArgs {
    #[command(flatten)]
    choice: PointArgs,
    /// Number of objects that an earlier run has checked
    #[arg(long, value_name = "N", default_value_t = 0, requires = "point")]
    skip: u64,
}

pub(super) async fn run(args: VerifyArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let wait =
        Wait::within(None, "the restore point is not checked".to_owned(), "run the command again".to_owned());
    let mut request =
        v1::VerifyRestorePointRequest { choice: Some(args.choice.choice()), checked_objects: args.skip };
    let mut problems = Vec::new();
    let poll = async || {
        let mut answer = client.admin().verify_restore_point(&request).await?;
        request.choice = answer.point.as_ref().map(exactly);
        request.checked_objects = answer.checked_objects;
        for problem in &answer.problems {
            say(problem);
        }
        problems.append(&mut answer.problems);
        Ok(if answer.checked_objects < answer.objects {
            PollResult::Pending(format!("checked {} of {} objects", answer.checked_objects, answer.objects))
        } else {
            PollResult::Done(answer)
        })
    };
    let outcome = wait.until(poll).await;
    if outcome.is_err()
        && request.checked_objects > 0
        && let Some(v1::RestorePointChoice { cluster_id, number: Some(number), .. }) = &request.choice
    {
        say(&format!(
            "to go on from here, use --from {cluster_id} --point {number} --skip {}",
            request.checked_objects
        ));
    }
    let v1::VerifyRestorePointResponse { point, objects, size_bytes, .. } = outcome?;
    let point = point.unwrap_or_default();
    match format {
        OutputFormat::Json => print_json(
            &json!({ "point": point_json(&point), "objects": objects, "size_bytes": size_bytes, "problems": problems }),
        )?,
        OutputFormat::Table if problems.is_empty() => {
            let skipped =
                if args.skip > 0 { format!(", of which {} were skipped", args.skip) } else { String::new() };
            print_text(&format!(
                "{} is intact: {} in {}{skipped}\n",
                named(&point),
                bytes(size_bytes),
                counted(objects, "object")
            ))?;
        }
        OutputFormat::Table => {}
    }
    if problems.is_empty() {
        Ok(())
    } else {
        Err(CliError::BackupDamaged { problems: problems.len(), objects })
    }
}
