//! Logs rejected connections. Repeated rejections of a node for the same reason are logged only once.

use std::collections::BTreeMap;

use highwater_types::NodeId;
use highwater_types::limits::NODES_PER_CLUSTER_MAX;
use parking_lot::Mutex;

use crate::error::RefusalCode;
use crate::handshake::Rejected;

/// Last logged reason per rejected node.
#[derive(Default)]
pub(crate) struct RefusalLog {
    logged: Mutex<BTreeMap<NodeId, RefusalCode>>,
}

impl RefusalLog {
    pub(crate) fn refused(&self, rejected: &Rejected) {
        let Rejected { who, error } = rejected;
        if let (Some(node), Some(code)) = (who, error.refusal())
            && self.is_news(*node, code)
        {
            tracing::warn!(%node, %error, "refused the connection of a node");
        } else {
            tracing::debug!(?who, %error, "refused a connection");
        }
    }

    pub(crate) fn admitted(&self, node: NodeId) {
        self.logged.lock().remove(&node);
    }

    fn is_news(&self, node: NodeId, code: RefusalCode) -> bool {
        let mut logged = self.logged.lock();
        // A rejected connection can claim any node id, so the number of tracked nodes is limited.
        if logged.len() >= NODES_PER_CLUSTER_MAX && !logged.contains_key(&node) {
            return false;
        }
        logged.insert(node, code) != Some(code)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_is_news_once_until_the_node_was_admitted() {
        let log = RefusalLog::default();
        let (node, other) = (NodeId(2), NodeId(3));
        assert!(log.is_news(node, RefusalCode::OtherCluster));
        assert!(!log.is_news(node, RefusalCode::OtherCluster));
        assert!(log.is_news(other, RefusalCode::OtherCluster));
        assert!(log.is_news(node, RefusalCode::StaleIncarnation), "another reason");
        log.admitted(node);
        assert!(log.is_news(node, RefusalCode::StaleIncarnation));
    }

    #[test]
    fn unknown_nodes_cannot_fill_the_memory() {
        let log = RefusalLog::default();
        for node in 0..NODES_PER_CLUSTER_MAX as u64 {
            assert!(log.is_news(NodeId(node), RefusalCode::OtherCluster));
        }
        assert!(!log.is_news(NodeId(u64::MAX), RefusalCode::OtherCluster));
        assert!(log.is_news(NodeId(0), RefusalCode::OtherNode), "known nodes are still logged");
    }
}
