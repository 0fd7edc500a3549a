//! `cluster.toml`: what later calls must remember, because no node's file shows it.

use toml::de::{DeTable, DeValue};

use super::DAYS;
use super::address::certified_name;
use super::kubernetes::Release;
use super::node_file::texts;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SharedSettings {
    pub(super) also_names: Vec<String>,
    /// Validity with which all certificates were last issued.
    pub(super) days: u32,
    /// With the number of its pods. The files of further nodes stay, but are not in the Secret.
    pub(super) release: Option<(Release, u64)>,
    /// The addresses that nodes have left. A profile may still have them years later.
    pub(super) former_addresses: Vec<String>,
    /// The same for outside clients.
    pub(super) former_external_addresses: Vec<String>,
}

impl Default for SharedSettings {
    fn default() -> Self {
        Self {
            also_names: Vec::new(),
            days: DAYS,
            release: None,
            former_addresses: Vec::new(),
            former_external_addresses: Vec::new(),
        }
    }
}

impl SharedSettings {
    /// Returns `None` if the text is not as [`Self::text`] writes it.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let table = DeTable::parse(text).ok()?.into_inner();
        let get = |key: &str| table.get(key).map(toml::Spanned::get_ref);
        let number = |value: &DeValue<'_>| value.as_integer()?.as_str().parse::<u32>().ok();
        let names =
            get("also_names")?.as_array()?.iter().map(|name| certified_name(name.get_ref().as_str()?).ok());
        let release = match get("kubernetes") {
            Some(release) => Some((Release::parse(release.as_str()?).ok()?, number(get("nodes")?)?.into())),
            None => None,
        };
        let list = |key| get(key).map_or(Some(Vec::new()), texts);
        Some(Self {
            also_names: names.collect::<Option<_>>()?,
            days: number(get("days")?)?,
            release,
            former_addresses: list("former_addresses")?,
            former_external_addresses: list("former_external_addresses")?,
        })
    }

    pub(super) fn text(&self) -> String {
        let release = self
            .release
            .as_ref()
            .map(|(release, nodes)| format!("kubernetes = \"{release}\"\nnodes = {nodes}\n"));
        let former = [
            ("former_addresses", &self.former_addresses),
            ("former_external_addresses", &self.former_external_addresses),
        ];
        let former: String = former
            .iter()
            .filter(|(_, list)| !list.is_empty())
            .map(|(key, list)| format!("{key} = {list:?}\n"))
            .collect();
        format!(
            "# What `highwater cluster prepare` remembers. To drop a name, delete it here and use --renew.\n\
             also_names = {:?}\ndays = {}\n{}{former}",
            self.also_names,
            self.days,
            release.unwrap_or_default()
        )
    }
}
