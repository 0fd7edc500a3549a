//! Packages in the workspace and their dependencies, from `cargo metadata`.

use std::path::PathBuf;
use std::process::Command;

use serde::Deserialize;

use crate::files::root;

/// The packages in the workspace.
#[derive(Debug, Deserialize)]
pub struct Workspace {
    /// All packages with their direct dependencies.
    pub packages: Vec<Member>,
}

/// A package in the workspace.
#[derive(Debug, Deserialize)]
pub struct Member {
    /// Package name.
    pub name: String,
    /// Path of the package's `Cargo.toml`.
    pub manifest_path: PathBuf,
    /// Dependencies listed in `Cargo.toml`.
    pub dependencies: Vec<Dependency>,
    /// The library, programs, tests and examples.
    pub targets: Vec<Target>,
    /// Registries that the package may be published to. `None` stands for all of them.
    publish: Option<Vec<String>>,
}

/// Something that cargo builds from a package.
#[derive(Debug, Deserialize)]
pub struct Target {
    /// For example `lib`, `bin` or `test`.
    pub kind: Vec<String>,
    /// Path of the root module.
    pub src_path: PathBuf,
    /// Whether `cargo test` builds and runs its unit tests.
    pub test: bool,
    /// Whether `cargo test` runs the examples in its documentation.
    pub doctest: bool,
}

/// A direct dependency.
#[derive(Debug, Deserialize)]
pub struct Dependency {
    /// Package name, even if `Cargo.toml` renames the dependency.
    pub name: String,
    /// Required version. `*` if `Cargo.toml` has only a path.
    pub req: String,
    /// Dependency section: normal, dev or build.
    #[serde(default)]
    pub kind: DependencyKind,
}

/// Section of `Cargo.toml` that lists a dependency.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize)]
#[serde(rename_all = "lowercase", try_from = "Option<String>")]
pub enum DependencyKind {
    /// `[dependencies]`
    #[default]
    Normal,
    /// `[dev-dependencies]`
    Dev,
    /// `[build-dependencies]`
    Build,
}

impl TryFrom<Option<String>> for DependencyKind {
    type Error = String;

    fn try_from(kind: Option<String>) -> Result<Self, String> {
        match kind.as_deref() {
            None => Ok(Self::Normal),
            Some("dev") => Ok(Self::Dev),
            Some("build") => Ok(Self::Build),
            Some(other) => Err(format!("cargo reported an unknown kind of dependency: {other}")),
        }
    }
}

/// Error while reading the workspace.
#[derive(Debug)]
pub enum WorkspaceError {
    /// Cargo could not be started.
    Cargo(std::io::Error),
    /// Cargo failed with this error output.
    Refused(String),
    /// Cargo's output could not be parsed.
    Answer(serde_json::Error),
}

impl Workspace {
    /// Runs `cargo metadata` offline, using the cargo that runs the test.
    ///
    /// # Errors
    /// Returns an error if cargo fails or its output cannot be parsed.
    pub fn read() -> Result<Self, WorkspaceError> {
        let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
        let output = Command::new(cargo)
            .args(["metadata", "--format-version", "1", "--no-deps", "--offline"])
            .current_dir(root())
            .output()
            .map_err(WorkspaceError::Cargo)?;
        if !output.status.success() {
            return Err(WorkspaceError::Refused(String::from_utf8_lossy(&output.stderr).into_owned()));
        }
        serde_json::from_slice(&output.stdout).map_err(WorkspaceError::Answer)
    }
}

impl Member {
    /// Returns the name without the `highwater-` prefix, as used in docs/architecture.md.
    pub fn short_name(&self) -> &str {
        self.name.strip_prefix("highwater-").unwrap_or(&self.name)
    }

    /// Returns whether the package may be published.
    pub fn is_published(&self) -> bool {
        self.publish.as_ref().is_none_or(|registries| !registries.is_empty())
    }
}
