//! Parses `storage.url`, and builds the client for it.

use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use highwater_archive::Bucket;
use highwater_https::Proxies;
use object_store::RetryConfig;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use url::Url;

use crate::directory::Directory;
use crate::http_client::StoreClient;
use crate::store::Store;
use crate::{OpenError, dialect};

/// Covers a `503 Slow Down` or a broken connection. After that, the caller reports the failure and tries again later.
const RETRIES: usize = 4;
/// No further attempt starts after this time. One that runs is never cut short.
const RETRY_TIME_MAX: Duration = Duration::from_secs(15);
/// The values of these variables are removed from every error.
const SECRETS: [&str; 4] =
    ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_SSE_CUSTOMER_KEY_BASE64"];
/// Each of these sets of variables names credentials: static keys, or a role of EKS or ECS.
const CREDENTIALS: [&[&str]; 4] = [
    &["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"],
    &["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"],
    &["AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"],
    &["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"],
];

/// A valid `storage.url`. It contains no credentials.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StorageUrl {
    url: Url,
    prefix: Path,
    directory: Option<PathBuf>,
}

impl FromStr for StorageUrl {
    type Err = OpenError;

    fn from_str(text: &str) -> Result<Self, OpenError> {
        // A secret key may contain a slash, so the parser would not always find the password.
        if !text.starts_with("file:///") && (text.contains('@') || text.contains("%40")) {
            return Err(OpenError::ContainsKey);
        }
        let url = Url::parse(text)
            .ok()
            .filter(|url| url.port().is_none() && url.fragment().is_none())
            .ok_or(OpenError::Syntax)?;
        let directory = match url.scheme() {
            "s3" if url.host_str().is_some_and(is_name) => None,
            "file" if text.starts_with("file:///") => Some(url.to_file_path().map_err(|()| OpenError::Syntax)?),
            _ => return Err(OpenError::Syntax),
        };
        let is_known = |name: &str, value: &str| match name {
            "endpoint" => is_endpoint(value),
            "region" => is_name(value),
            _ => (name, value) == ("credentials", "instance"),
        };
        if !url.query_pairs().all(|(name, value)| directory.is_none() && is_known(&name, &value)) {
            return Err(OpenError::Option);
        }
        Ok(Self { prefix: Path::from_url_path(url.path()).map_err(|_| OpenError::Syntax)?, url, directory })
    }
}

impl StorageUrl {
    /// Like [`StorageUrl::open`], with this process's environment. A second bucket may belong to another account, so
    /// variables that start with `{prefix}AWS_` replace all that start with `AWS_`.
    ///
    /// # Errors
    /// Returns an error if credentials are missing, or if a variable is invalid.
    pub fn open_with_variables(&self, prefix: &str) -> Result<Arc<dyn Bucket>, OpenError> {
        let all = std::env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        let all: Vec<_> = all.filter(|(_, value)| !value.is_empty()).collect();
        let own =
            all.iter().filter_map(|(name, value)| Some((name.strip_prefix(prefix)?.to_owned(), value.clone())));
        let own: Vec<_> = own.filter(|(name, _)| name.starts_with("AWS_")).collect();
        // The other variables name the proxies.
        let shared: Vec<_> =
            all.into_iter().filter(|(name, _)| own.is_empty() || !name.starts_with("AWS_")).collect();
        self.open(own.into_iter().chain(shared))
    }

    /// Builds the client, without sending a request. `variables` is the process's environment.
    ///
    /// # Errors
    /// Returns an error if credentials are missing, or if a variable is invalid.
    pub fn open(
        &self,
        variables: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Arc<dyn Bucket>, OpenError> {
        let address = self.url.to_string();
        let prefix = self.prefix.clone();
        let directory = self.directory.clone();
        if directory.is_some() {
            let objects = Arc::new(LocalFileSystem::new().with_fsync(true));
            let store = Store { objects, address, prefix, directory, secrets: Vec::new() };
            return Ok(Arc::new(Directory::new(store)));
        }
        // A secret from a file often ends with a line break.
        let variables = variables.into_iter().map(|(name, value)| (name, value.trim().to_owned()));
        let variables: Vec<_> = variables.filter(|(_, value)| !value.is_empty()).collect();
        let find =
            |wanted: &str| variables.iter().find(|(name, _)| name == wanted).map(|(_, value)| value.clone());
        let has_credentials = CREDENTIALS.iter().any(|names| names.iter().all(|name| find(name).is_some()));
        if !has_credentials && self.option("credentials").is_none() {
            return Err(OpenError::NoCredentials);
        }
        if let Some(name) = SECRETS
            .iter()
            .find(|name| find(name).is_some_and(|key| !key.bytes().all(|byte| byte.is_ascii_graphic())))
        {
            return Err(OpenError::InvalidKey(name));
        }
        let objects = self
            .s3_client(&variables, Proxies::from_variables(find))?
            .build()
            .map_err(|error| OpenError::Client { reason: error.to_string() })?;
        let secrets = SECRETS.into_iter().filter_map(find).collect();
        Ok(Arc::new(Store { objects: Arc::new(objects), address, prefix, directory, secrets }))
    }

    fn s3_client(
        &self,
        variables: &[(String, String)],
        proxies: Proxies,
    ) -> Result<AmazonS3Builder, OpenError> {
        use AmazonS3ConfigKey::{Endpoint, Region, S3Endpoint};
        let known = variables
            .iter()
            .filter(|(name, _)| name.starts_with("AWS_"))
            .filter_map(|(name, value)| Some((name.to_ascii_lowercase().parse().ok()?, value.clone())));
        let options =
            [(S3Endpoint, "endpoint"), (Region, "region")].map(|(key, name)| Some((key, self.option(name)?)));
        let settings = known.chain(options.into_iter().flatten());
        let builder =
            settings.fold(AmazonS3Builder::new(), |builder, (key, value)| builder.with_config(key, value));
        let endpoint = builder.get_config_value(&S3Endpoint).or_else(|| builder.get_config_value(&Endpoint));
        if endpoint.as_deref().is_some_and(|endpoint| !is_endpoint(endpoint)) {
            return Err(OpenError::Client {
                reason: "AWS_ENDPOINT_URL must look like https://HOST".to_owned(),
            });
        }
        let endpoint = endpoint.and_then(|endpoint| Url::parse(&endpoint).ok());
        let builder = dialect::adapt(builder, endpoint.as_ref());
        let client = StoreClient::new(endpoint, proxies)?;
        let retry =
            RetryConfig { max_retries: RETRIES, retry_timeout: RETRY_TIME_MAX, ..RetryConfig::default() };
        Ok(builder
            .with_bucket_name(self.url.host_str().unwrap_or_default())
            .with_retry(retry)
            .with_http_connector(client))
    }

    fn option(&self, wanted: &str) -> Option<String> {
        self.url.query_pairs().find(|(name, _)| name == wanted).map(|(_, value)| value.into_owned())
    }
}

fn is_name(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
}

fn is_endpoint(text: &str) -> bool {
    let rest = text.strip_prefix("https://").or_else(|| text.strip_prefix("http://"));
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._:/[]".contains(&byte);
    rest.is_some_and(|rest| rest.bytes().all(is_plain)) && Url::parse(text).is_ok()
}
