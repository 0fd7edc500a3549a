//! Resolves the effective value and the origin of each setting, and builds the resulting configuration.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::Path;

use highwater_cli::serve_config::ServeConfig;

use super::collected_values::{CollectedValues, GivenValue};
use super::definitions::SETTINGS;
use super::setting::{Default, Setting};
use super::setting_error::{Origin, SettingError};
use super::{Flags, environment, file, standalone};

#[derive(Debug)]
pub(crate) struct EffectiveSettings {
    pub(crate) config: ServeConfig,
    /// All settings, in the order of the example file.
    pub(crate) rows: Vec<EffectiveSetting>,
}

/// A setting as shown by `serve --check`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct EffectiveSetting {
    pub(crate) name: &'static str,
    pub(crate) value: Option<String>,
    pub(crate) origin: Origin,
}

impl EffectiveSettings {
    /// Reads the settings from all sources. Flags override the environment, the environment overrides the
    /// file, and the file overrides the defaults.
    ///
    /// # Errors
    /// Returns all problems found in any of the sources.
    pub(crate) fn resolve(
        file: Option<&Path>,
        variables: impl Iterator<Item = (OsString, OsString)>,
        flags: &Flags,
    ) -> Result<Self, Vec<SettingError>> {
        let mut values = CollectedValues::default();
        if let Some(path) = file {
            file::read(path, &mut values);
        }
        environment::read(variables, &mut values);
        flags.read(&mut values);

        let mut effective = Self { config: ServeConfig::blank(), rows: Vec::new() };
        for setting in SETTINGS {
            let given = values.last(setting).cloned().or_else(|| effective.default(setting));
            if given.is_none() && setting.default == Default::Required && values.is_complete_for(&[setting]) {
                values.add_error(SettingError::Missing { setting });
            }
            effective.take(setting, given);
        }
        // Without seeds or initial voters, the node waits for `highwater cluster init`. A node started by `dev`
        // bootstraps a cluster immediately instead. Here, this would create a second cluster if the user forgot
        // these settings.
        effective.config.node.awaits_init = !effective.config.is_standalone;
        effective.check_standalone(&mut values);
        effective.check_complete(["tls.ca", "tls.certificate", "tls.key"], &mut values);
        effective.check_complete(["oidc.issuer", "oidc.audience"], &mut values);
        for pair in
            [["listen.kafka_external", "listen.kafka"], ["advertise.kafka_external", "listen.kafka_external"]]
        {
            if !effective.is_unset(find_existing(pair[0])) {
                effective.check_complete(pair, &mut values);
            }
        }
        effective.check_source_of_keys(&mut values);
        effective.check_listeners(&mut values);
        let problems = values.into_errors();
        if problems.is_empty() { Ok(effective) } else { Err(problems) }
    }

    fn take(&mut self, setting: &'static Setting, given: Option<GivenValue>) {
        let (value, origin) = match given {
            Some(GivenValue { value, origin, .. }) => {
                let text = value.to_string();
                (setting.store)(&mut self.config, value);
                (Some(text), origin)
            }
            None => (None, Origin::Default),
        };
        self.rows.push(EffectiveSetting { name: setting.name, value, origin });
    }

    /// Depends on the settings that were taken before.
    fn default(&self, setting: &'static Setting) -> Option<GivenValue> {
        let changed =
            standalone::default_of(setting.name, &self.config.node).filter(|_| self.config.is_standalone);
        let text = match (&changed, setting.default) {
            (Some(text), _) => text,
            (None, Default::Is(text)) => text,
            (None, Default::Required | Default::Unset) => return None,
        };
        let value = setting.kind.parse(text).expect("a default is valid");
        Some(GivenValue { setting, value, origin: Origin::Default })
    }

    fn check_standalone(&self, values: &mut CollectedValues) {
        let node = &self.config.node;
        for (name, is_empty) in
            [("cluster.seeds", node.seeds.is_empty()), ("cluster.first_voters", node.first_voters.is_empty())]
        {
            if self.config.is_standalone && !is_empty {
                let setting = find_existing(name);
                values.add_error(SettingError::NotStandalone { origin: self.origin(setting), setting });
            }
        }
    }

    /// Checks that either all or none of a feature's settings are given.
    fn check_complete<const N: usize>(&self, names: [&'static str; N], values: &mut CollectedValues) {
        let settings = names.map(find_existing);
        let missing = settings.into_iter().filter(|setting| self.is_unset(setting));
        let missing: Vec<&'static Setting> = missing.collect();
        if missing.len() < settings.len() && values.is_complete_for(&settings) {
            let needed = settings.map(|setting| setting.name).join(" and ");
            let error = |setting| SettingError::Incomplete { setting, needed: needed.clone() };
            missing.into_iter().for_each(|setting| values.add_error(error(setting)));
        }
    }

    /// Checks that the node can obtain the identity provider's keys, either from an `https://` address or
    /// from `oidc.keys`.
    fn check_source_of_keys(&self, values: &mut CollectedValues) {
        let [issuer, keys] = ["oidc.issuer", "oidc.keys"].map(find_existing);
        let address = self.config.node.oidc.issuer.as_deref();
        let is_web = address.is_none_or(|address| address.starts_with("https://"));
        if !is_web && self.is_unset(keys) && values.is_complete_for(&[issuer, keys]) {
            values.add_error(SettingError::NoSourceOfKeys { origin: self.origin(issuer), issuer, keys });
        }
    }

    /// Checks rules that involve several settings. Skips a rule if any of its settings could not be read.
    fn check_listeners(&self, values: &mut CollectedValues) {
        let node = &self.config.node;
        let listeners: Vec<(&'static Setting, SocketAddr)> = [
            ("listen.grpc", Some(node.grpc)),
            ("listen.peer", Some(node.peer)),
            ("listen.http", Some(node.http)),
            ("listen.kafka", node.kafka),
            ("listen.kafka_external", node.kafka_external),
            ("listen.amqp", node.amqp),
            ("listen.management", node.management),
        ]
        .into_iter()
        .filter_map(|(name, address)| Some((find_existing(name), address?)))
        .collect();
        let mut problems = Vec::new();
        let insecure = find_existing("insecure");
        for &(setting, address) in &listeners {
            let origin = || self.origin(setting);
            let is_protected = node.insecure || node.tls.files().is_some();
            if !address.ip().is_loopback() && !is_protected && values.is_complete_for(&[setting, insecure]) {
                problems.push(SettingError::NotLoopback { origin: origin(), setting, address });
            }
            let advertise = Setting::find(&setting.name.replace("listen", "advertise"));
            if let Some(advertise) = advertise
                && address.ip().is_unspecified()
                // A single node tells each client the address at which that client has reached it.
                && !self.config.is_standalone
                && self.is_unset(advertise)
                && values.is_complete_for(&[setting, advertise])
            {
                problems.push(SettingError::NotAdvertised { origin: origin(), setting, address, advertise });
            }
        }
        for (index, &(setting, address)) in listeners.iter().enumerate() {
            for &(other, other_address) in &listeners[..index] {
                if collide(address, other_address) && values.is_complete_for(&[setting, other]) {
                    let origin = self.origin(setting);
                    problems.push(SettingError::SameAddress { origin, setting, other, address });
                }
            }
        }
        problems.into_iter().for_each(|problem| values.add_error(problem));
    }

    fn is_unset(&self, setting: &Setting) -> bool {
        self.rows.iter().all(|row| row.name != setting.name || row.value.is_none())
    }

    fn origin(&self, setting: &Setting) -> Origin {
        let row = self.rows.iter().find(|row| row.name == setting.name);
        row.map_or(Origin::Default, |row| row.origin.clone())
    }
}

fn collide(one: SocketAddr, other: SocketAddr) -> bool {
    one == other && one.port() != 0
}

/// Looks up a setting that is known to exist.
fn find_existing(name: &str) -> &'static Setting {
    Setting::find(name).expect("the setting is defined")
}
