//! `highwater inspect`: prints and verifies the files of a stopped node.

mod batch;
mod directory;
mod restore_point;
mod segment;

use std::path::PathBuf;

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater inspect /var/lib/highwater                     # a whole node, with all checksums",
    "highwater inspect highwater-data/topics/TOPIC-ID/0/00000000000000000000.log",
))]
pub(crate) struct InspectArgs {
    /// The data directory of a stopped node, one of its .log files, or an object of the bucket
    #[arg(default_value = "highwater-data", value_name = "DIR|FILE")]
    path: PathBuf,
    /// Also list the batches in every segment. For a single segment file, list only its batches, without
    /// their records
    #[arg(long)]
    batches: bool,
}

pub(crate) fn run(args: &InspectArgs, format: OutputFormat) -> Result<(), CliError> {
    if args.path.extension().is_some_and(|kind| kind == "point" || kind == "inventory") {
        restore_point::run(&args.path, format)
    } else if args.path.is_file() {
        segment::run(&args.path, !args.batches, format)
    } else {
        directory::run(args, format)
    }
}
