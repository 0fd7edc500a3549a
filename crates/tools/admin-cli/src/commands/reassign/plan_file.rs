//! Reads and writes plans as JSON files.

use std::fs;
use std::io::{self, Read as _};
use std::path::Path;

use highwater_cli::error::CliError;
use highwater_types::text_file::text_of;

use crate::views::Plan;

/// Maximum size of a plan file. Even the largest possible plan is many times smaller.
const PLAN_BYTES_MAX: u64 = 64 << 20;

/// Writes the plan to a file, replacing any existing file.
pub(super) fn write(plan: &Plan, file: &Path) -> Result<(), CliError> {
    let failed =
        |cause: io::Error| CliError::PlanFile { doing: "write", name: file.display().to_string(), cause };
    let mut json = serde_json::to_vec_pretty(plan).map_err(|error| failed(error.into()))?;
    json.push(b'\n');
    fs::write(file, json).map_err(failed)
}

/// Reads a plan from a file, or from stdin if the file name is `-`.
pub(super) fn read(file: &Path) -> Result<Plan, CliError> {
    let (name, input): (_, Box<dyn io::Read>) = if file == Path::new("-") {
        ("standard input".to_owned(), Box::new(io::stdin().lock()))
    } else {
        let name = file.display().to_string();
        match fs::File::open(file) {
            Ok(file) => (name, Box::new(file)),
            Err(cause) => return Err(CliError::PlanFile { doing: "read", name, cause }),
        }
    };
    let mut json = Vec::new();
    match text_of(input.take(PLAN_BYTES_MAX).read_to_end(&mut json).map(|_| json)) {
        Ok(json) => serde_json::from_str(&json).map_err(|cause| CliError::InvalidPlan { name, cause }),
        Err(cause) => Err(CliError::PlanFile { doing: "read", name, cause }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_written_plan_reads_back_and_other_files_are_rejected() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let file = folder.path().join("plan.json");
        let shortest =
            r#"{"moves":[{"topic":"t","partition":0,"replica_node_ids":[2,1],"previous_node_ids":[1,2]}]}"#;
        fs::write(&file, shortest).expect("written");
        let plan = read(&file).expect("a plan");
        write(&plan, &file).expect("written");
        assert_eq!(read(&file).expect("a plan"), plan);
        fs::write(&file, format!("\u{feff}{}\r\n", shortest)).expect("written");
        assert_eq!(read(&file).expect("a plan that an editor saved"), plan);
        for text in ["", "[]", "{}", r#"{"moves":[],"move":[]}"#, r#"{"moves":[{"topic":"t"}]}"#] {
            fs::write(&file, text).expect("written");
            let error = read(&file).expect_err(text);
            assert!(matches!(error, CliError::InvalidPlan { .. }) && error.exit_code() == 1, "{text}: {error}");
        }
        let error = read(&folder.path().join("none")).expect_err("no file");
        assert!(error.to_string().contains("cannot read"), "{error}");
    }
}
