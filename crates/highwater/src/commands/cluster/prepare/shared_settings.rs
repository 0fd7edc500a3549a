//! `cluster.toml`: the arguments that later calls must remember, because no node's file shows them.

use toml::de::{DeTable, DeValue};

use super::DAYS;
use super::address::certified_name;
use super::kubernetes::Release;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SharedSettings {
    pub(super) also_names: Vec<String>,
    /// Validity with which all certificates were last issued.
    pub(super) days: u32,
    /// With the number of its pods. The files of further nodes stay, but are not in the Secret.
    pub(super) release: Option<(Release, u64)>,
}

impl Default for SharedSettings {
    fn default() -> Self {
        Self { also_names: Vec::new(), days: DAYS, release: None }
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
        Some(Self { also_names: names.collect::<Option<_>>()?, days: number(get("days")?)?, release })
    }

    pub(super) fn text(&self) -> String {
        let release = self
            .release
            .as_ref()
            .map(|(release, nodes)| format!("kubernetes = \"{release}\"\nnodes = {nodes}\n"));
        format!(
            "# What `highwater cluster prepare` remembers. To drop a name, delete it here and use --renew.\n\
             also_names = {:?}\ndays = {}\n{}",
            self.also_names,
            self.days,
            release.unwrap_or_default()
        )
    }
}
