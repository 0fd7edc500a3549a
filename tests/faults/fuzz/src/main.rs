//! Writes the seeds of each target to `libfuzzer/corpus/<target>/`, where cargo-fuzz reads them.
//!
//! Coverage-guided fuzzing needs these seeds, because it cannot guess magic numbers or checksums. It also
//! generates no inputs longer than the longest seed.

use std::{fs, io};

use highwater_fuzz::TARGETS;

#[allow(clippy::print_stdout, reason = "a program for the terminal")]
fn main() -> io::Result<()> {
    for target in TARGETS {
        let directory = format!("{}/libfuzzer/corpus/{}", env!("CARGO_MANIFEST_DIR"), target.name);
        fs::create_dir_all(&directory)?;
        let seeds = (target.seeds)();
        for (number, seed) in seeds.iter().enumerate() {
            fs::write(format!("{directory}/seed-{number:02}"), seed)?;
        }
        println!("{}: {} seeds", target.name, seeds.len());
    }
    Ok(())
}
