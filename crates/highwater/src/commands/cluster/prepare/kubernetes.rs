//! The names that the Helm chart gives to the objects of a release, and the Secret that its pods mount.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// Helm's limit.
const RELEASE_BYTES_MAX: usize = 53;
const NAMESPACE_BYTES_MAX: usize = 63;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Release {
    name: String,
    namespace: String,
}

impl Release {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let is_label = |label: &str, bytes_max| {
            let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
            (1..=bytes_max).contains(&label.len()) && label.bytes().all(is_allowed)
        };
        text.split_once('.')
            .filter(|(name, namespace)| {
                is_label(name, RELEASE_BYTES_MAX) && is_label(namespace, NAMESPACE_BYTES_MAX)
            })
            .map(|(name, namespace)| Self { name: name.to_owned(), namespace: namespace.to_owned() })
            .ok_or_else(|| {
                "expected the release and its namespace in lower case, such as highwater.default".to_owned()
            })
    }

    pub(super) fn host(&self, node: u64) -> String {
        format!("{}-{node}.{self}.svc", self.name)
    }

    /// Returns the names by which clients reach a pod, apart from its host: every spelling of the pod and of both
    /// services, and `localhost` for `kubectl port-forward`.
    pub(super) fn other_names(&self, node: u64) -> Vec<String> {
        let Self { name, namespace } = self;
        let spellings = |short: String| {
            let long = format!("{short}.{namespace}");
            [short, format!("{long}.svc"), format!("{long}.svc.cluster.local"), long]
        };
        let short = [format!("{name}-{node}.{name}"), name.clone(), format!("{name}-client")];
        short.into_iter().flat_map(spellings).chain(["localhost".to_owned()]).collect()
    }

    pub(super) fn secret_name(&self) -> String {
        format!("{}-nodes", self.name)
    }

    /// Returns the manifest of the Secret with these files, by name.
    pub(super) fn secret(&self, files: &[(String, String)]) -> String {
        // With `stringData`, `kubectl apply` would keep the files of removed nodes.
        let data: String =
            files.iter().map(|(name, text)| format!("  {name}: {}\n", STANDARD.encode(text))).collect();
        format!(
            "# Contains private keys, and full access to the cluster.\napiVersion: v1\nkind: Secret\nmetadata:\n  \
             name: {:?}\n  namespace: {:?}\ndata:\n{data}",
            self.secret_name(),
            self.namespace
        )
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.name, self.namespace)
    }
}
