//! One server in this process, spoken to over gRPC as any client would.

/// As in `rail`: what a test measures of memory is then true of it.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

mod access;
mod admin;
mod answers;
mod audit;
mod backup;
mod cluster_id;
mod commits;
mod connections;
mod consume;
mod dead_letters;
mod dependencies;
mod events;
mod exposition;
mod harness;
mod http;
mod http_clients;
mod json;
mod keys;
mod kubemq;
mod lifecycle;
mod namespaces;
mod produce;
mod progress;
mod queue;
mod quotas;
mod raft_groups;
mod raw;
mod refusals;
mod resets;
mod retention;
mod saga_booking;
mod saga_events;
mod sagas;
mod scaler;
mod schedules;
mod sessions;
mod singletons;
mod tls;
mod tokens;
mod topics;
mod traces;
mod transport;
mod unread;
mod whole;
mod workers;
