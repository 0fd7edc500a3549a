//! Tests leaders and replicas that fail, lag or lose touch.

mod client_failover;
mod half_working_links;
mod hung_leader;
mod isolated_leader;
mod lagging_replica;
mod late_replica;
mod lost_log_ends;
mod replica_placed_again;
mod slow_majority;
mod true_ends;
