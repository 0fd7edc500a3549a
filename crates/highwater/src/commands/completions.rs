//! `highwater completions`: prints a script that makes the shell call this program for each Tab, and answers those calls.

mod names;

use clap::Args;
use clap_complete::env::Shells;
use clap_complete::{CompleteEnv, Shell};
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::print_text;

use crate::cli;

/// The script sets it to the name of its shell.
const VARIABLE: &str = "HIGHWATER_COMPLETE";
const PROGRAM: &str = "highwater";
const BASH_JOIN_WORDS: &str = include_str!("completions/join_words.bash");
/// zsh runs a file of its `fpath` for the first Tab. That file must then complete too, and not only register.
const ZSH_FIRST_TAB: &str =
    "if [ \"$funcstack[1]\" = _highwater ]; then _clap_dynamic_completer_highwater \"$@\"; fi\n";

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "source <(highwater completions bash)                     # for this shell; in ~/.bashrc for all",
    "highwater completions zsh > ~/.zfunc/_highwater          # with ~/.zfunc in $fpath before compinit",
    "highwater completions fish > ~/.config/fish/completions/highwater.fish",
))]
pub(crate) struct CompletionsArgs {
    /// The shell for which to print the script. The script calls the `highwater` on your PATH
    #[arg(value_enum)]
    shell: Shell,
}

pub(crate) fn run(args: &CompletionsArgs) -> Result<(), CliError> {
    let (shells, mut script) = (Shells::builtins(), Vec::new());
    let shell = shells.completer(&args.shell.to_string()).expect("the library completes in all its shells");
    shell.write_registration(VARIABLE, PROGRAM, PROGRAM, PROGRAM, &mut script)?;
    let script = String::from_utf8_lossy(&script);
    print_text(&match args.shell {
        Shell::Bash => {
            BASH_JOIN_WORDS.to_owned()
                + &script.replace("-F _clap_complete_highwater", "-F _highwater_with_joined_words")
        }
        Shell::Zsh => script.into_owned() + ZSH_FIRST_TAB,
        _ => script.into_owned(),
    })
}

/// If the script has started this process, prints the candidates and exits.
pub(crate) fn answer_shell() {
    CompleteEnv::with_factory(|| names::with_completers(cli::command(), "")).var(VARIABLE).complete();
}
