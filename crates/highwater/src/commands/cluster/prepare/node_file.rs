//! The text of a node's configuration. People edit it, so each change touches only its own lines.

use highwater_server::{Authority, Issued};
use toml::de::{DeTable, DeValue};

use super::address::Address;

/// Prefix of the line at which the certificates begin. New ones replace everything from this line to the end of the
/// section `[tls]`.
const CERTIFICATES: &str = "# The certificates. `highwater cluster prepare --renew` replaces";

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct NodeFile(pub(super) String);

impl NodeFile {
    /// Returns a complete configuration, without certificates. `cluster` says how the node finds the others.
    pub(super) fn new(id: u64, address: &Address, cluster: &str, data: &str) -> Self {
        let listen = address.listening();
        let management = listen.management().map(|address| format!("management = \"{address}\"\n"));
        Self(format!(
            "# Configuration of node {id}. `highwater serve --example` shows all settings.\n\n\
             [node]\nid = {id}\n\n\
             [data]\ndir = {data:?}\n\n\
             [listen]\ngrpc = \"{listen}\"\npeer = \"{}\"\nhttp = \"{}\"\nkafka = \"{}\"\namqp = \"{}\"\n{}\n\
             [advertise]\ngrpc = \"{address}\"\npeer = \"{}\"\nkafka = \"{}\"\n\n\
             [http]\napi = true\n\n\
             [cluster]\n{cluster}\n\n{CERTIFICATES}",
            listen.peer(),
            listen.http(),
            listen.kafka(),
            listen.amqp(),
            management.unwrap_or_default(),
            address.peer(),
            address.kafka(),
        ))
    }

    /// Returns a configuration with only the address.
    pub(super) fn bare(address: &Address) -> Self {
        Self(format!("[advertise]\ngrpc = \"{address}\"\n\n{CERTIFICATES}"))
    }

    pub(super) fn get(&self, section: &str, key: &str) -> Option<String> {
        let table = DeTable::parse(&self.0).ok()?;
        table.get_ref().get(section)?.get_ref().as_table()?.get(key)?.get_ref().as_str().map(str::to_owned)
    }

    pub(super) fn address(&self, section: &str, key: &str) -> Option<Address> {
        Address::parse(&self.get(section, key)?)
    }

    /// Returns the hosts that the node advertises.
    pub(super) fn hosts(&self) -> impl Iterator<Item = String> {
        let keys = ["grpc", "peer", "kafka", "grpc_external", "kafka_external"];
        keys.into_iter().filter_map(|key| Some(self.address("advertise", key)?.host))
    }

    /// Gives the node at `own` an address for outside clients. Returns `None` if the file lacks a section for that.
    pub(super) fn set_external(&mut self, own: &Address, external: &Address) -> Option<()> {
        // The other settings may have been adapted to this address by hand.
        if self.address("advertise", "grpc_external").is_some_and(|known| known.is_same(external)) {
            return Some(());
        }
        if self.get("listen", "kafka_external").is_none() {
            let listener = self.address("listen", "grpc")?.with_port(own.kafka_external_listener().port);
            self.set("listen", "kafka_external", &listener)?;
        }
        self.set("advertise", "grpc_external", external)?;
        self.set("advertise", "kafka_external", &external.kafka_from_outside())
    }

    /// Replaces the addresses of the old machine. One that was edited keeps its port, and its host unless that is the
    /// old one.
    pub(super) fn move_to(&mut self, old: &Address, new: &Address) -> Option<()> {
        for ((section, key, before), (_, _, after)) in old.settings().into_iter().zip(new.settings()) {
            match self.address(section, key) {
                Some(own) if own.is_same(&before) => self.set(section, key, &after)?,
                Some(own) if own.host == before.host => self.set(section, key, &after.with_port(own.port))?,
                Some(own) if own.host == old.host => self.set(section, key, &new.with_port(own.port))?,
                _ => {}
            }
        }
        Some(())
    }

    /// Returns a list of the section `[cluster]`, which is empty if the file has none.
    pub(super) fn cluster_list(&self, key: &str) -> Vec<String> {
        let Ok(table) = DeTable::parse(&self.0) else { return Vec::new() };
        let value = table.get_ref().get("cluster").and_then(|section| section.get_ref().as_table()?.get(key));
        value.and_then(|value| texts(value.get_ref())).unwrap_or_default()
    }

    /// Leaves a file as it is if it has no section for the list.
    pub(super) fn set_cluster_list(&mut self, key: &str, list: &[String]) {
        let mut changed = self.clone();
        if self.cluster_list(key) != list
            && changed.set_text("cluster", key, &format!("{list:?}")).is_some()
            && changed.cluster_list(key) == list
        {
            *self = changed;
        }
    }

    fn set(&mut self, section: &str, key: &str, address: &Address) -> Option<()> {
        self.set_text(section, key, &format!("\"{address}\""))?;
        // In an inline table or among dotted keys, the line would belong to another section.
        self.address(section, key).filter(|found| found == address).map(drop)
    }

    /// Replaces a value, or adds its line after the last one of its section.
    fn set_text(&mut self, section: &str, key: &str, text: &str) -> Option<()> {
        let (place, text) = {
            let table = DeTable::parse(&self.0).ok()?;
            let section = table.get_ref().get(section)?.get_ref().as_table()?;
            if let Some(value) = section.get(key) {
                (value.span(), text.to_owned())
            } else {
                let last = section.values().map(|value| value.span().end).max()?;
                let next_line = last + self.0[last..].find('\n')? + 1;
                (next_line..next_line, format!("{key} = {text}\n"))
            }
        };
        self.0.replace_range(place, &text);
        Some(())
    }

    /// Returns whether the file still has the line that marks its certificates.
    pub(super) fn is_renewable(&self) -> bool {
        self.0.contains(CERTIFICATES)
    }

    pub(super) fn set_certificates(&mut self, authority: &Authority, Issued { certificate, key }: &Issued) {
        let (kept, replaced) = self.0.split_once(CERTIFICATES).expect("the caller has checked this");
        self.0 = format!(
            "{kept}{CERTIFICATES} this section.\n[tls]\nca = '''\n{}'''\ncertificate = '''\n{certificate}'''\n\
             key = '''\n{key}'''\n{}",
            authority.certificate(),
            sections_after_tls(replaced)
        );
    }
}

/// Reads a list of strings, or one string with commas.
pub(super) fn texts(value: &DeValue<'_>) -> Option<Vec<String>> {
    match value.as_str() {
        Some(list) => Some(list.split(',').map(|text| text.trim().to_owned()).collect()),
        None => value.as_array()?.iter().map(|text| text.get_ref().as_str().map(str::to_owned)).collect(),
    }
}

/// Returns the text after the section `[tls]`, including any comments directly above the next section.
fn sections_after_tls(text: &str) -> &str {
    let mut begin = None;
    let mut position = 0;
    for line in text.split_inclusive('\n') {
        if line.starts_with('[') && !line.starts_with("[tls]") {
            return &text[begin.unwrap_or(position)..];
        }
        match line.trim_end().is_empty() || line.starts_with('#') {
            true => _ = begin.get_or_insert(position),
            false => begin = None,
        }
        position += line.len();
    }
    ""
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renewed_certificates_leave_the_sections_after_them() {
        let tls = "\n[tls]\nca = '''\n-----BEGIN\nabc\n'''\nkey = \"k\"\n";
        for after in
            ["", "\n# Logins\n[oidc]\nissuer = \"a\"\n\n[log]\nlevel = \"warn\"\n", "[log]\nlevel = \"warn\""]
        {
            assert_eq!(sections_after_tls(&format!("{tls}{after}")), after);
        }
    }
}
