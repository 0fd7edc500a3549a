//! Why a bucket cannot be opened. No error repeats the address, because it may contain a key by mistake.

/// Why the address of a bucket cannot be used. Its message calls the address `storage.url`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.worded("storage.url", ""))]
#[non_exhaustive]
pub enum OpenError {
    /// It is no address of a known kind.
    Syntax,
    /// The address has credentials, which would leak because settings are printed and logged.
    ContainsKey,
    /// An option is unknown or has a wrong value.
    Option,
    /// The environment names neither keys nor a role.
    NoCredentials,
    /// The variable with this name cannot be a key.
    InvalidKey(&'static str),
    /// The client refuses its settings.
    Client {
        /// Has no credentials.
        reason: String,
    },
}

impl OpenError {
    /// Returns the message for the setting or option `name`. `prefix` is that of
    /// [`StorageUrl::open_with_variables`](crate::StorageUrl::open_with_variables).
    pub fn worded(&self, name: &str, prefix: &str) -> String {
        let keys = format!("{prefix}AWS_ACCESS_KEY_ID and {prefix}AWS_SECRET_ACCESS_KEY in the environment");
        let precedence = match prefix {
            "" => String::new(),
            _ => format!("; for {name}, any {prefix}AWS_ variable replaces all AWS_ ones"),
        };
        match self {
            Self::Syntax => format!("{name} must look like s3://BUCKET/FOLDER or file:///DIRECTORY"),
            Self::ContainsKey => format!("{name} must not contain a key: set {keys}"),
            Self::Option => format!(
                "{name} has only these options, and only with s3: endpoint=https://HOST, region=NAME and credentials=instance"
            ),
            Self::NoCredentials => format!(
                "{name} needs {keys}; to use the role of an EC2 instance, add ?credentials=instance{precedence}"
            ),
            Self::InvalidKey(variable) => {
                format!("{variable} contains a space or another character that no key has{precedence}")
            }
            Self::Client { reason } => format!("{name} cannot be used: {reason}{precedence}"),
        }
    }
}
