//! `highwater completions`: prints a shell completion script.

use clap::Args;
use clap_complete::{Shell, generate};
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::print_text;

use crate::cli;

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "source <(highwater completions bash)                     # for this shell; in ~/.bashrc for all",
    "highwater completions zsh > ~/.zfunc/_highwater          # with ~/.zfunc in $fpath before compinit",
    "highwater completions fish > ~/.config/fish/completions/highwater.fish",
))]
pub(crate) struct CompletionsArgs {
    /// The shell for which to print the script
    #[arg(value_enum)]
    shell: Shell,
}

pub(crate) fn run(args: &CompletionsArgs) -> Result<(), CliError> {
    let mut script = Vec::new();
    generate(args.shell, &mut cli::command(), "highwater", &mut script);
    print_text(&String::from_utf8_lossy(&script))
}
