//! Finds the route of a request, and reads its query, for all front ends that speak HTTP.

use std::collections::BTreeMap;
use std::str::Utf8Error;

use matchit::Router;
use percent_encoding::percent_decode_str;

/// Routes by their method and their path. In a path, `{name}` stands for one segment, and a fixed segment wins over it.
pub struct RouteTable<T>(BTreeMap<&'static str, Router<T>>);

impl<T> RouteTable<T> {
    /// Takes the method, the path and the value of each route.
    ///
    /// # Panics
    /// Panics if two routes take the same requests.
    pub fn new(routes: impl IntoIterator<Item = (&'static str, &'static str, T)>) -> Self {
        let mut routers = BTreeMap::<_, Router<T>>::new();
        for (method, path, route) in routes {
            routers
                .entry(method)
                .or_default()
                .insert(path, route)
                .unwrap_or_else(|error| panic!("{method} {path}: {error}"));
        }
        Self(routers)
    }

    /// Returns the route of a request. `HEAD` has that of `GET`.
    ///
    /// # Errors
    /// Returns the methods that the path has instead, which are none for an unknown path.
    pub fn find(&self, method: &str, path: &str) -> Result<&T, Vec<&'static str>> {
        let method = if method == "HEAD" { "GET" } else { method };
        let found = self.0.get(method).and_then(|router| router.at(path).ok());
        found.map(|found| found.value).ok_or_else(|| self.methods_at(path).collect())
    }

    /// Returns the methods that have a route at a path, in alphabetical order.
    pub fn methods_at(&self, path: &str) -> impl Iterator<Item = &'static str> {
        self.0.iter().filter(move |(_, router)| router.at(path).is_ok()).map(|(method, _)| *method)
    }
}

/// Returns the names and values of a query.
///
/// # Errors
/// Refuses escapes that are not UTF-8, because a replacement would stand for another name.
pub fn query_pairs(query: &str) -> Result<Vec<(String, String)>, Utf8Error> {
    percent_decode_str(query).decode_utf8()?;
    Ok(form_urlencoded::parse(query.as_bytes()).into_owned().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fixed_segment_wins_only_for_its_own_method() {
        let table =
            RouteTable::new([("GET", "users/{name}", 1), ("POST", "users/bulk", 2), ("GET", "users/new", 3)]);
        assert_eq!(table.find("HEAD", "users/bulk"), Ok(&1));
        assert_eq!(table.find("GET", "users/new"), Ok(&3));
        assert_eq!(table.find("PUT", "users/bulk"), Err(vec!["GET", "POST"]));
        assert_eq!(table.find("GET", "users"), Err(vec![]));
    }

    /// RabbitMQ's tools name its default exchange like this.
    #[test]
    fn a_segment_in_the_middle_may_be_empty() {
        assert_eq!(
            RouteTable::new([("POST", "exchanges/{vhost}/{name}/publish", 1)])
                .find("POST", "exchanges/%2F//publish"),
            Ok(&1)
        );
    }
}
