//! Types of settings, and the parser for their values. The file, the environment and flags all use this parser.

use std::collections::BTreeSet;
use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use highwater_cli::args::parse_bytes;
use highwater_server::StorageUrl;
use highwater_server::{FirstVoter, PemSource};
use highwater_types::NodeId;
use highwater_types::time_text::parse_duration;
use tracing_subscriber::EnvFilter;

const NAME_BYTES_MAX: usize = 255;
/// Fractions are stored in millionths.
const MILLION: u32 = 1_000_000;
const LIST_MAX: usize = 1000;

/// Type and bounds of a setting's values. Bounds are inclusive. `tests/released/settings.txt` contains the
/// names of the variants, so variants must not be renamed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Number {
        min: u64,
        max: u64,
    },
    Bytes {
        min: u64,
        max: u64,
    },
    Duration {
        min: Duration,
        max: Duration,
    },
    /// A fraction from 0 to 1.
    Share,
    Switch,
    Name,
    Directory,
    File,
    LogFilter,
    Word(&'static [&'static str]),
    /// IP address and port that the node listens on.
    Listen,
    /// Host and port that other machines connect to.
    Endpoint,
    Endpoints,
    /// Host names without ports.
    Hosts,
    /// Initial voters, as node ids with endpoints.
    Voters,
    /// Certificates or a private key: a path, or the text itself.
    Pem,
    /// The address of a bucket.
    Bucket,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Value {
    Number(u64),
    Bytes(u64),
    Duration(Duration),
    /// Fraction in millionths.
    Share(u32),
    Switch(bool),
    /// A value that is stored as plain text (for example, a name or a path).
    Text(String),
    Listen(SocketAddr),
    Endpoints(Vec<String>),
    Voters(Vec<FirstVoter>),
    Pem(PemSource),
}

impl Kind {
    /// Describes the accepted values, for use in messages such as "listen.grpc takes …".
    pub(super) fn takes(self) -> String {
        match self {
            Self::Number { min, max } => format!("a whole number from {min} to {max}"),
            Self::Bytes { min, max } => {
                format!("a size such as 64MiB, from {} to {}", Value::Bytes(min), Value::Bytes(max))
            }
            Self::Duration { min, max } => {
                let (min, max) = (Value::Duration(min), Value::Duration(max));
                format!("a time with its unit such as 10s or 500ms, from {min} to {max}")
            }
            Self::Share => "a number from 0 to 1 such as 0.05".to_owned(),
            Self::Switch => "true or false".to_owned(),
            Self::Name => format!("a name of 1 to {NAME_BYTES_MAX} bytes"),
            Self::Directory | Self::File => "a path".to_owned(),
            Self::LogFilter => "off, error, warn, info, debug or trace, or a level for each module such as \
                                info,highwater_storage=debug"
                .to_owned(),
            Self::Word(words) => words.join(" or "),
            Self::Listen => "an IP address and a port such as 127.0.0.1:7400 or [::1]:7400".to_owned(),
            Self::Endpoint => "host:port".to_owned(),
            Self::Endpoints => "a list of host:port".to_owned(),
            Self::Hosts => "a list of host names without ports".to_owned(),
            Self::Voters => "a list of id@host:port".to_owned(),
            Self::Pem => "the path of a PEM file, or its text".to_owned(),
            Self::Bucket => "s3://BUCKET/FOLDER or file:///DIRECTORY".to_owned(),
        }
    }

    /// Returns the placeholder for a value in the help text (for example, `HOST:PORT`).
    pub(super) fn placeholder(self) -> &'static str {
        match self {
            Self::Number { .. } => "NUMBER",
            Self::Bytes { .. } => "SIZE",
            Self::Duration { .. } => "TIME",
            Self::Share => "SHARE",
            Self::Switch => "true|false",
            Self::Name => "NAME",
            Self::Directory => "DIR",
            Self::File => "FILE",
            Self::LogFilter => "FILTER",
            Self::Word(_) => "WORD",
            Self::Listen => "IP:PORT",
            Self::Endpoint => "HOST:PORT",
            Self::Endpoints => "HOST:PORT,...",
            Self::Hosts => "HOST,...",
            Self::Voters => "ID@HOST:PORT,...",
            Self::Pem => "FILE",
            Self::Bucket => "URL",
        }
    }

    /// Returns whether the value is a list. Lists are comma-separated in text, and arrays in TOML.
    pub(super) fn is_list(self) -> bool {
        matches!(self, Self::Endpoints | Self::Hosts | Self::Voters)
    }

    /// Parses a value. Returns `None` if the text does not fit the description in [`Kind::takes`].
    pub(super) fn parse(self, text: &str) -> Option<Value> {
        let text = text.trim();
        match self {
            Self::Number { min, max } => {
                text.parse().ok().filter(|number| (min..=max).contains(number)).map(Value::Number)
            }
            Self::Bytes { min, max } => {
                parse_bytes(text).filter(|bytes| (min..=max).contains(bytes)).map(Value::Bytes)
            }
            Self::Duration { min, max } => {
                let time = parse_duration(text).ok();
                time.filter(|time| (min..=max).contains(time)).map(Value::Duration)
            }
            Self::Share => parse_share(text).map(Value::Share),
            Self::Bucket => text.parse::<StorageUrl>().is_ok().then(|| Value::Text(text.to_owned())),
            Self::Switch => text.parse().ok().map(Value::Switch),
            Self::Name => {
                let fits = (1..=NAME_BYTES_MAX).contains(&text.len()) && !text.contains(char::is_control);
                fits.then(|| Value::Text(text.to_owned()))
            }
            Self::Directory | Self::File => {
                let is_path = !text.is_empty() && !text.contains('\0');
                is_path.then(|| Value::Text(text.to_owned()))
            }
            Self::Pem => (!text.is_empty()).then(|| Value::Pem(PemSource::new(text))),
            Self::LogFilter => is_log_filter(text).then(|| Value::Text(text.to_owned())),
            Self::Word(words) => words.contains(&text).then(|| Value::Text(text.to_owned())),
            Self::Listen => text.parse().ok().map(Value::Listen),
            Self::Endpoint => is_endpoint(text).then(|| Value::Text(text.to_owned())),
            Self::Endpoints | Self::Hosts => {
                let is_valid = |text: &str| match self {
                    Self::Hosts => text == "*" || is_host_name(text),
                    _ => is_endpoint(text),
                };
                let endpoints = split_list(text)?;
                let all = endpoints.iter().all(|endpoint| is_valid(endpoint));
                all.then(|| Value::Endpoints(endpoints.into_iter().map(str::to_owned).collect()))
            }
            Self::Voters => {
                split_list(text)?.into_iter().map(parse_voter).collect::<Option<_>>().map(Value::Voters)
            }
        }
    }
}

/// Splits a comma-separated list and trims the elements. Returns `None` if there are too many elements.
fn split_list(text: &str) -> Option<Vec<&str>> {
    if text.is_empty() {
        return Some(Vec::new());
    }
    let parts: Vec<&str> = text.split(',').map(str::trim).collect();
    (parts.len() <= LIST_MAX).then_some(parts)
}

/// Parses a number from 0 to 1 with at most six decimal places. Returns it in millionths.
fn parse_share(text: &str) -> Option<u32> {
    let (whole, decimals) = text.split_once('.').unwrap_or((text, "0"));
    let are_digits = |digits: &str| !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    if !are_digits(whole) || !are_digits(decimals) || decimals.len() > 6 {
        return None;
    }
    let millionths =
        whole.parse::<u32>().ok()?.checked_mul(MILLION)? + format!("{decimals:0<6}").parse::<u32>().ok()?;
    (millionths <= MILLION).then_some(millionths)
}

fn is_host_name(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
}

/// Returns whether the text is a valid `host:port`. Port 0 is rejected, because clients cannot connect to it.
fn is_endpoint(text: &str) -> bool {
    let Some((host, port)) = text.rsplit_once(':') else {
        return false;
    };
    let host_fits = match host.strip_prefix('[') {
        Some(host) => host.strip_suffix(']').is_some_and(|host| host.parse::<std::net::Ipv6Addr>().is_ok()),
        None => {
            let is_letter = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
            (1..=NAME_BYTES_MAX).contains(&host.len()) && host.chars().all(is_letter)
        }
    };
    host_fits && port.bytes().all(|b| b.is_ascii_digit()) && port.parse::<u16>().is_ok_and(|port| port != 0)
}

fn parse_voter(text: &str) -> Option<FirstVoter> {
    let (id, address) = text.split_once('@')?;
    let node = id.parse::<u64>().ok().filter(|id| *id > 0).map(NodeId)?;
    is_endpoint(address).then(|| FirstVoter { node, address: address.to_owned() })
}

/// Returns true if the text is a valid log filter. A one-word directive must be a log level. Otherwise,
/// `EnvFilter` would treat a misspelled level as a module name, and suppress the messages of all other modules.
fn is_log_filter(text: &str) -> bool {
    const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];
    let is_meant = |directive: &str| {
        let directive = directive.trim();
        let is_word = directive.bytes().all(|byte| byte.is_ascii_alphabetic());
        !is_word || LEVELS.iter().any(|level| level.eq_ignore_ascii_case(directive))
    };
    text.split(',').all(is_meant) && EnvFilter::try_new(text).is_ok()
}

impl Value {
    pub(super) fn number(self) -> u64 {
        match self {
            Self::Number(number) | Self::Bytes(number) => number,
            other => panic!("expected a number, found {other:?}"),
        }
    }

    pub(super) fn duration(self) -> Duration {
        match self {
            Self::Duration(duration) => duration,
            other => panic!("expected a time, found {other:?}"),
        }
    }

    pub(super) fn share(self) -> f64 {
        match self {
            Self::Share(millionths) => f64::from(millionths) / f64::from(MILLION),
            other => panic!("expected a share, found {other:?}"),
        }
    }

    pub(super) fn switch(self) -> bool {
        match self {
            Self::Switch(switch) => switch,
            other => panic!("expected a switch, found {other:?}"),
        }
    }

    pub(super) fn text(self) -> String {
        match self {
            Self::Text(text) => text,
            other => panic!("expected text, found {other:?}"),
        }
    }

    pub(super) fn listen(self) -> SocketAddr {
        match self {
            Self::Listen(address) => address,
            other => panic!("expected an address, found {other:?}"),
        }
    }

    pub(super) fn endpoints(self) -> Vec<String> {
        match self {
            Self::Endpoints(endpoints) => endpoints,
            other => panic!("expected endpoints, found {other:?}"),
        }
    }

    pub(super) fn voters(self) -> Vec<FirstVoter> {
        match self {
            Self::Voters(voters) => voters,
            other => panic!("expected voters, found {other:?}"),
        }
    }

    pub(super) fn pem(self) -> PemSource {
        match self {
            Self::Pem(source) => source,
            other => panic!("expected a PEM file, found {other:?}"),
        }
    }

    /// Returns the first duplicate element of a list.
    pub(super) fn first_duplicate(&self) -> Option<String> {
        let mut seen = BTreeSet::new();
        let mut first_repeated = |texts: Vec<String>| texts.into_iter().find(|text| !seen.insert(text.clone()));
        match self {
            Self::Endpoints(endpoints) => first_repeated(endpoints.clone()),
            Self::Voters(voters) => {
                let ids = voters.iter().map(|voter| format!("node {}", voter.node));
                first_repeated(ids.chain(voters.iter().map(|voter| voter.address.clone())).collect())
            }
            _ => None,
        }
    }
}

impl fmt::Display for Value {
    /// Formats the value as text that parses back to the same value.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const UNITS: [(u64, &str); 4] =
            [(1 << 40, "TiB"), (1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")];
        match self {
            Self::Number(number) => number.fmt(f),
            Self::Bytes(bytes) => {
                match UNITS.iter().find(|(scale, _)| *bytes > 0 && bytes.is_multiple_of(*scale)) {
                    Some((scale, unit)) => write!(f, "{}{unit}", bytes / scale),
                    None => write!(f, "{bytes}B"),
                }
            }
            Self::Duration(duration) => {
                humantime::format_duration(*duration).to_string().replace(' ', "").fmt(f)
            }
            Self::Share(millionths) => (f64::from(*millionths) / f64::from(MILLION)).fmt(f),
            Self::Switch(switch) => switch.fmt(f),
            Self::Text(text) => text.fmt(f),
            Self::Listen(address) => address.fmt(f),
            Self::Endpoints(endpoints) => endpoints.join(",").fmt(f),
            Self::Voters(voters) => {
                let texts = voters.iter().map(|voter| format!("{}@{}", voter.node, voter.address));
                texts.collect::<Vec<_>>().join(",").fmt(f)
            }
            // A private key within the configuration is never shown.
            Self::Pem(source) => source.fmt(f),
        }
    }
}
