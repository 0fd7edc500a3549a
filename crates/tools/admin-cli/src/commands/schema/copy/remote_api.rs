//! Calls another registry through Confluent's HTTP API. No error contains the login.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use highwater_cli::error::CliError;
use highwater_https::{ApiLogin, JsonApi, Method, Proxies, StatusCode, path_segment};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};

use super::REGISTRY;
use crate::secret_option::read_secret;

/// Listing a large registry takes some seconds.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
/// Together, they outlast an election or a limit on the requests per second.
const RETRY_PAUSES_MS: [u64; 5] = [100, 500, 1000, 2000, 4000];
/// Some registries repeat the whole schema in an error.
const MESSAGE_CHARS_MAX: usize = 500;

#[derive(Debug, Args)]
pub(crate) struct LoginArgs {
    /// Log in to the other registry as this user, or with this API key
    #[arg(long, value_name = "NAME", requires = "password_file")]
    user: Option<String>,
    /// The file with the password of --user
    #[arg(long, value_name = "FILE", requires = "user")]
    password_file: Option<PathBuf>,
    /// Log in to the other registry with the bearer token in this file
    #[arg(long, value_name = "FILE", conflicts_with = "user")]
    token_file: Option<PathBuf>,
    /// The PEM file of the authority that has signed the other registry's certificate [default: the system's]
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
}

#[derive(Debug)]
pub(crate) struct RemoteApi(JsonApi);

#[derive(Deserialize)]
struct ErrorBody {
    message: String,
}

impl RemoteApi {
    pub(crate) fn new(address: &str, args: &LoginArgs) -> Result<Self, CliError> {
        let login = match (&args.user, &args.password_file, &args.token_file) {
            (Some(user), Some(file), _) => {
                ApiLogin::Password { user: user.clone(), password: read_secret(file, "--password-file")? }
            }
            (.., Some(file)) => ApiLogin::Token(read_secret(file, "--token-file")?),
            _ => ApiLogin::FromAddress,
        };
        let proxies = Proxies::from_variables(|name| std::env::var(name).ok());
        let api = JsonApi::new(address, login, args.ca.as_deref(), proxies);
        api.map(Self).map_err(|error| CliError::RegistryOptions { reason: error.to_string() })
    }

    /// Returns `None` if the registry does not have the item, or the whole path.
    pub(crate) async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, CliError> {
        match self.call(&Method::GET, path, "").await {
            Ok(answer) => serde_json::from_slice(&answer).map_err(|_| self.not_a_registry(&Method::GET, path)),
            Err(CliError::RegistryRefused { status: 404 | 405 | 501, .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub(crate) async fn send<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: &impl Serialize,
    ) -> Result<T, CliError> {
        let body = serde_json::to_string(body).expect("all keys are strings");
        let answer = self.call(&method, path, &body).await?;
        serde_json::from_slice(&answer).map_err(|_| self.not_a_registry(&method, path))
    }

    /// Also succeeds if an earlier attempt has deleted the item.
    pub(crate) async fn delete(&self, path: &str) -> Result<(), CliError> {
        match self.call(&Method::DELETE, path, "").await {
            Ok(_) | Err(CliError::RegistryRefused { status: 404, .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    pub(super) fn not_a_registry(&self, method: &Method, path: &str) -> CliError {
        CliError::NotARegistry { request: self.request_name(method, path) }
    }

    async fn call(&self, method: &Method, path: &str, body: &str) -> Result<Vec<u8>, CliError> {
        let began = Instant::now();
        for pause_ms in RETRY_PAUSES_MS {
            match self.call_once(method, path, body).await {
                Err(error) if error.is_retriable() && began.elapsed() < ANSWER_TIMEOUT => {
                    sleep(Duration::from_millis(pause_ms)).await
                }
                outcome => return outcome,
            }
        }
        self.call_once(method, path, body).await
    }

    async fn call_once(&self, method: &Method, path: &str, body: &str) -> Result<Vec<u8>, CliError> {
        let unavailable =
            |reason| CliError::RegistryUnavailable { request: self.request_name(method, path), reason };
        let (status, answer) = timeout(ANSWER_TIMEOUT, self.0.call(method.clone(), path, body.to_owned()))
            .await
            .map_err(|_| unavailable(format!("no answer within {ANSWER_TIMEOUT:?}")))?
            .map_err(|error| unavailable(error.to_string()))?;
        match status.as_u16() {
            200..300 => Ok(answer),
            408 | 429 | 500 | 502..=504 => Err(unavailable(match message(status, &answer) {
                Some(message) => format!("{status}: {message}"),
                None => status.to_string(),
            })),
            code => Err(CliError::RegistryRefused {
                request: self.request_name(method, path),
                status: code,
                message: message(status, &answer),
            }),
        }
    }

    fn request_name(&self, method: &Method, path: &str) -> String {
        format!("{method} {}{path}", self.0.address())
    }
}

/// Returns the path of the `config` or the `mode` of a subject or of the registry.
pub(crate) fn scoped_path(resource: &str, scope: &str) -> String {
    if scope == REGISTRY { format!("/{resource}") } else { format!("/{resource}/{}", path_segment(scope)) }
}

pub(crate) fn versions_path(subject: &str) -> String {
    format!("/subjects/{}/versions", path_segment(subject))
}

fn message(status: StatusCode, answer: &[u8]) -> Option<String> {
    // The refusal of a login may quote it.
    if [StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN].contains(&status) {
        return None;
    }
    Some(serde_json::from_slice::<ErrorBody>(answer).ok()?.message.chars().take(MESSAGE_CHARS_MAX).collect())
}
