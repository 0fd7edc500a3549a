//! Errors in settings. Each message explains where the error is and how to fix it.

use std::fmt;
use std::io;
use std::net::SocketAddr;

use highwater_server::ExposedSecret;

use super::setting::Setting;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Origin {
    Default,
    /// Line and column numbers start at 1.
    File {
        path: String,
        line: usize,
        column: usize,
    },
    Environment(String),
    /// The flag with its leading dashes.
    Flag(String),
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => f.write_str("default"),
            Self::File { path, line, column } => write!(f, "{path}:{line}:{column}"),
            Self::Environment(name) => name.fmt(f),
            Self::Flag(name) => name.fmt(f),
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum SettingError {
    #[error("{path}: cannot be read: {cause}")]
    Unreadable { path: String, cause: io::Error },
    #[error(transparent)]
    Exposed(#[from] ExposedSecret),
    #[error("{path}: is larger than {bytes_max} bytes; is it a configuration file?")]
    TooLarge { path: String, bytes_max: u64 },
    #[error("{origin}: is not UTF-8 text")]
    NotText { origin: Origin },
    #[error("{origin}: {message}")]
    Syntax { origin: Origin, message: String },
    #[error("{origin}: there is no setting {name}{}", suggestion(.nearest.map(|setting| setting.name)))]
    Unknown { origin: Origin, name: String, nearest: Option<&'static Setting> },
    #[error("{name}: no setting has this variable{}", suggestion(.nearest.map(Setting::variable)))]
    UnknownVariable { name: String, nearest: Option<&'static Setting> },
    /// The TOML value has the wrong type.
    #[error("{origin}: {setting} takes {}, written as {} = {}; this is {found}", .setting.kind.takes(),
            .setting.section_and_key().1, .setting.literal(.setting.example))]
    WrongType { origin: Origin, setting: &'static Setting, found: &'static str },
    #[error("{origin}: {setting} takes {}, not {text:?}", .setting.kind.takes())]
    WrongValue { origin: Origin, setting: &'static Setting, text: String },
    #[error("{origin}: {setting} contains {element} twice")]
    Repeated { origin: Origin, setting: &'static Setting, element: String },
    #[error("{setting} must be given: write {} = {} {} in the file, or set --{} or {}{}",
            .setting.section_and_key().1, .setting.literal(.setting.example), place(.setting),
            .setting.flag(), .setting.variable(), standalone_advice(.setting))]
    Missing { setting: &'static Setting },
    /// The listener is reachable from other machines without TLS or authentication, and the user has not
    /// allowed this explicitly.
    #[error(
        "{origin}: {setting} is {address}: anyone who reaches this address could read and write everything. Listen on \
         127.0.0.1, give the node certificates (`highwater cluster prepare`), or allow it with --insecure (insecure = \
         true)"
    )]
    NotLoopback { origin: Origin, setting: &'static Setting, address: SocketAddr },
    #[error("{origin}: a standalone node is a cluster by itself: remove either {setting} or standalone")]
    NotStandalone { origin: Origin, setting: &'static Setting },
    /// Only some of the settings of a feature are given.
    #[error("{setting} is missing: {needed} belong together")]
    Incomplete { setting: &'static Setting, needed: String },
    #[error("{origin}: {issuer} is not an https:// address, so the keys cannot be fetched from it: set {keys}")]
    NoSourceOfKeys { origin: Origin, issuer: &'static Setting, keys: &'static Setting },
    /// The listener accepts connections on all addresses, so there is no single address to advertise.
    #[error(
        "{origin}: {setting} is {address}, which is every address of this machine, so other machines cannot be told \
         where to connect: set {advertise}"
    )]
    NotAdvertised {
        origin: Origin,
        setting: &'static Setting,
        address: SocketAddr,
        advertise: &'static Setting,
    },
    #[error("{origin}: {setting} is {address}, and so is {other}: each listener needs a port of its own")]
    SameAddress { origin: Origin, setting: &'static Setting, other: &'static Setting, address: SocketAddr },
}

fn suggestion(name: Option<impl fmt::Display>) -> String {
    name.map_or_else(
        || "; `highwater serve --example` shows all settings".to_owned(),
        |name| format!("; did you mean {name}?"),
    )
}

/// The missing id is the error of a start without any settings.
fn standalone_advice(setting: &Setting) -> &'static str {
    match setting.name {
        "node.id" => {
            ". For a single node without logins, as in development, set HIGHWATER_STANDALONE=true instead"
        }
        _ => "",
    }
}

fn place(setting: &Setting) -> String {
    match setting.section_and_key().0 {
        "" => "at the top".to_owned(),
        section => format!("below [{section}]"),
    }
}

/// Formats a single problem as a sentence, and several as a list.
pub(crate) fn describe_problems(problems: &[SettingError]) -> String {
    if let [problem] = problems {
        return problem.to_string();
    }
    let lines = problems.iter().map(|problem| format!("\n  {problem}"));
    format!("the settings have {} problems:{}", problems.len(), lines.collect::<String>())
}
