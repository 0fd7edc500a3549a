//! Reads a password or a token for another system from the file that an option names.

use std::path::Path;

use highwater_cli::error::CliError;
use highwater_types::text_file::text_of;

/// The error names the option, because somebody may have typed the secret in place of the path.
pub(crate) fn read_secret(file: &Path, option: &str) -> Result<String, CliError> {
    let contents = text_of(std::fs::read(file))
        .map_err(|cause| CliError::Unreadable { name: option.to_owned(), cause })?;
    Ok(contents.trim_end_matches(['\r', '\n']).to_owned())
}
