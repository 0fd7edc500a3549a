//! The paths below `/api`, and the tag that each needs. The layers below check the rights to the objects.

use std::sync::LazyLock;

use futures_util::future::BoxFuture;
use highwater_access::Role;
use highwater_definitions::Kind;
use highwater_gateway::http_routes::RouteTable;
use http::StatusCode;

use crate::call::Call;
use crate::query::decode;
use crate::reply::{Outcome, Reply};
use crate::{
    bindings, connections, definitions, exchanges, get, health, hosts, nodes, objects, overview, publish,
    queues,
};

pub(crate) struct Route {
    methods: &'static str,
    /// Separated by spaces. `{name}` is a variable, and a last one with `?` may be missing.
    paths: &'static str,
    pub(crate) role: Role,
    pub(crate) handler: fn(&Call) -> BoxFuture<'_, Outcome>,
}

/// The decoded variables of a path, by name.
pub(crate) type Variables = Vec<(&'static str, String)>;

macro_rules! routes {
    ($($methods:literal $paths:literal $role:ident => $module:ident::$handler:ident($($argument:expr)?);)*) => {
        &[$(Route {
            methods: $methods,
            paths: $paths,
            role: Role::$role,
            handler: |call| Box::pin($module::$handler(call, $($argument)?)),
        }),*]
    };
}

static ROUTES: &[Route] = routes! {
    "GET" "overview" Management => overview::overview();
    "GET" "version" Management => overview::version();
    "GET" "whoami" Management => overview::whoami();
    "GET" "cluster-name" Management => overview::cluster_name();
    "PUT" "cluster-name" Administrator => overview::set_cluster_name();
    "GET" "feature-flags" Management => overview::feature_flags();
    "PUT" "feature-flags/{name}/enable" Administrator => overview::enable_feature_flag();
    "POST" "rebalance/queues" Administrator => overview::rebalance();
    "GET" "deprecated-features deprecated-features/used" Management => objects::list_nothing();
    "GET" "shovels/{vhost}? federation-links/{vhost}?" Monitoring => objects::list_nothing();
    "GET" "nodes/{name}?" Monitoring => nodes::describe();
    "GET" "nodes/{name}/memory" Monitoring => nodes::memory(false);
    "GET" "nodes/{name}/memory/relative" Monitoring => nodes::memory(true);
    "GET" "aliveness-test/{vhost} health/checks/virtual-hosts" Management => health::in_service();
    "GET" "healthchecks/node/{name}?" Management => health::node();
    "GET" "health/checks/is-in-service health/checks/reached-target-cluster-size"
        Management => health::in_service();
    "GET" "health/checks/metadata-store/initialized" Management => health::in_service();
    "GET" "health/checks/metadata-store/initialized/with-data" Management => health::in_service();
    "GET" "health/checks/ready-to-serve-clients" Management => health::ready_for_clients();
    "GET" "health/checks/below-node-connection-limit" Management => health::connection_limit();
    "GET" "health/checks/quorum-queues-without-elected-leaders/all-vhosts"
        Management => health::leaders();
    "GET" "health/checks/quorum-queues-without-elected-leaders/all-vhosts/pattern/{pattern}"
        Management => health::leaders();
    "GET" "health/checks/quorum-queues-without-elected-leaders/vhost/{vhost}"
        Management => health::leaders();
    "GET" "health/checks/quorum-queues-without-elected-leaders/vhost/{vhost}/pattern/{pattern}"
        Management => health::leaders();
    "GET" "health/checks/alarms" Management => health::alarms(None);
    "GET" "health/checks/local-alarms" Management => health::local_alarms();
    "GET" "health/checks/node-is-quorum-critical" Management => health::quorum();
    "GET" "health/checks/port-listener/{name}" Management => health::port();
    "GET" "health/checks/protocol-listener/{name}" Management => health::protocol();
    "GET" "health/checks/certificate-expiration/{within}/{unit}" Management => health::certificate();
    "GET" "definitions/{vhost}?" Administrator => definitions::export();
    "POST" "definitions/{vhost}?" Administrator => definitions::import();
    "GET" "vhosts" Management => hosts::list();
    "GET" "vhosts/{vhost}" Administrator => hosts::get();
    "PUT" "vhosts/{vhost}" Administrator => hosts::put();
    "DELETE" "vhosts/{vhost}" Administrator => objects::delete(Kind::Host);
    "POST" "vhosts/{vhost}/deletion/protection" Administrator => hosts::protect(true);
    "DELETE" "vhosts/{vhost}/deletion/protection" Administrator => hosts::protect(false);
    "GET" "queues/detailed queues/{vhost}?" Management => queues::list();
    "GET" "queues/{vhost}/{name}" Management => queues::get();
    "PUT" "queues/{vhost}/{name}" Management => objects::put(Kind::Queue);
    "DELETE" "queues/{vhost}/{name}" Management => queues::delete();
    "DELETE" "queues/{vhost}/{name}/contents" Management => queues::purge();
    "POST" "queues/{vhost}/{name}/get" Management => get::get();
    "GET" "exchanges/{vhost}?" Management => exchanges::list();
    "GET" "exchanges/{vhost}/{name}" Management => exchanges::get();
    "PUT" "exchanges/{vhost}/{name}" Management => objects::put(Kind::Exchange);
    "DELETE" "exchanges/{vhost}/{name}" Management => exchanges::delete();
    "POST" "exchanges/{vhost}/{name}/publish" Management => publish::publish();
    "GET" "bindings/{vhost}? queues/{vhost}/{queue}/bindings" Management => bindings::list();
    "GET" "exchanges/{vhost}/{source}/bindings/source" Management => bindings::list();
    "GET" "exchanges/{vhost}/{exchange}/bindings/destination" Management => bindings::list();
    "GET" "bindings/{vhost}/e/{source}/q/{queue} bindings/{vhost}/e/{source}/e/{exchange}"
        Management => bindings::list();
    "POST" "bindings/{vhost}/e/{source}/q/{queue} bindings/{vhost}/e/{source}/e/{exchange}"
        Management => bindings::create();
    "GET" "bindings/{vhost}/e/{source}/q/{queue}/{name} bindings/{vhost}/e/{source}/e/{exchange}/{name}"
        Management => bindings::get();
    "DELETE" "bindings/{vhost}/e/{source}/q/{queue}/{name} bindings/{vhost}/e/{source}/e/{exchange}/{name}"
        Management => bindings::delete();
    "GET" "connections connections/username/{user} vhosts/{vhost}/connections" Management => connections::list();
    "GET" "connections/{connection}" Management => connections::get();
    "DELETE" "connections/{connection} connections/username/{user}" Management => connections::close();
    "GET" "channels connections/{connection}/channels vhosts/{vhost}/channels"
        Management => connections::channels();
    "GET" "channels/{name}" Management => connections::channel();
    "GET" "consumers/{vhost}?" Management => connections::consumers();
    "GET" "users" Administrator => objects::list(Kind::User);
    "GET" "users/without-permissions" Administrator => objects::users_without_permissions();
    "POST" "users/bulk-delete" Administrator => objects::delete_users();
    "GET, PUT, DELETE" "users/{name}" Administrator => objects::one(Kind::User);
    "GET" "permissions users/{user}/permissions vhosts/{vhost}/permissions"
        Administrator => objects::list(Kind::Permission);
    "GET, PUT, DELETE" "permissions/{vhost}/{user}" Administrator => objects::one(Kind::Permission);
    "GET" "topic-permissions users/{user}/topic-permissions vhosts/{vhost}/topic-permissions"
        Administrator => objects::list(Kind::TopicPermission);
    "GET" "topic-permissions/{vhost}/{user}" Administrator => objects::topic_permissions();
    "PUT" "topic-permissions/{vhost}/{user}" Administrator => objects::put(Kind::TopicPermission);
    "DELETE" "topic-permissions/{vhost}/{user}/{exchange}?"
        Administrator => objects::delete(Kind::TopicPermission);
    "GET" "policies/{vhost}?" Management => objects::list(Kind::Policy);
    "GET, PUT, DELETE" "policies/{vhost}/{name}" Policymaker => objects::one(Kind::Policy);
    "GET" "operator-policies/{vhost}?" Management => objects::list(Kind::OperatorPolicy);
    "GET, PUT, DELETE" "operator-policies/{vhost}/{name}" Policymaker => objects::one(Kind::OperatorPolicy);
    "GET" "global-parameters" Policymaker => objects::global_parameters();
    "GET, PUT, DELETE" "global-parameters/{name}" Policymaker => objects::one(Kind::GlobalParameter);
    "GET" "parameters parameters/vhost-limits/{vhost}?" Policymaker => objects::parameters();
    "GET, PUT, DELETE" "parameters/vhost-limits/{vhost}/limits" Policymaker => objects::one(Kind::HostLimits);
    "GET" "parameters/{component}/{vhost}?" Policymaker => objects::list_nothing();
    "GET, PUT, DELETE" "parameters/{component}/{vhost}/{name}" Policymaker => objects::unsupported_parameter();
    "GET" "vhost-limits/{vhost}?" Management => objects::list(Kind::HostLimits);
    "GET" "user-limits/{user}?" Administrator => objects::user_limits();
    "PUT, DELETE" "vhost-limits/{vhost}/{limit}" Administrator => objects::set_limit(Kind::HostLimits);
    "PUT, DELETE" "user-limits/{user}/{limit}" Administrator => objects::set_limit(Kind::User);
};

pub(crate) fn find(method: &str, path: &str) -> Outcome<(&'static Route, Variables)> {
    static TABLE: LazyLock<RouteTable<(&Route, &str)>> = LazyLock::new(|| {
        let entries = ROUTES.iter().flat_map(|route| {
            let paths = route.paths.split(' ').flat_map(without_and_with_last);
            paths.flat_map(move |path| {
                route.methods.split(", ").map(move |method| (method, path, (route, path)))
            })
        });
        RouteTable::new(entries)
    });
    let path = path.strip_prefix("/api/").unwrap_or_default().trim_end_matches('/');
    let (route, template) = TABLE.find(method, path).map_err(|allowed| {
        if allowed.is_empty() {
            return Reply::not_found();
        }
        Reply {
            status: StatusCode::METHOD_NOT_ALLOWED,
            body: String::new(),
            header: Some(("allow", allowed.join(", "))),
        }
    })?;
    let mut variables = Variables::new();
    for (part, segment) in template.split('/').zip(path.split('/')) {
        match part.strip_prefix('{').and_then(|name| name.strip_suffix('}')) {
            // A script with an unset variable must not reach the host `/`.
            Some("vhost") if segment.is_empty() => return Err(Reply::not_found()),
            Some(name) => variables.push((name, decode(segment)?)),
            None => {}
        }
    }
    Ok((route, variables))
}

/// Returns both paths that one with an optional last variable stands for.
fn without_and_with_last(path: &str) -> impl Iterator<Item = &str> {
    let shorter = path.strip_suffix('?').and_then(|path| path.rsplit_once('/')).map(|(shorter, _)| shorter);
    shorter.into_iter().chain([path.trim_end_matches('?')])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_gives_its_decoded_variables() {
        let variables =
            |method, path| find(method, path).map(|(_, variables)| variables).map_err(|reply| reply.status);
        let named = |name: &str| Ok(vec![("vhost", "/".to_owned()), ("name", name.to_owned())]);
        assert_eq!(variables("GET", "/api/queues/%2F/a%2Fb/"), named("a/b"));
        assert_eq!(variables("POST", "/api/exchanges/%2F//publish"), named(""));
        assert_eq!(variables("GET", "/api/queues"), Ok(Vec::new()));
        assert_eq!(variables("DELETE", "/api/queues//jobs"), Err(StatusCode::NOT_FOUND));
        assert_eq!(variables("POST", "/api/overview"), Err(StatusCode::METHOD_NOT_ALLOWED));
    }
}
