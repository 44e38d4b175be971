//! Runs Ticketrail's nodes and clients in a deterministic simulation. The parts:
//!
//! - [`options`]: the parameters of a run, all from the seed; [`rng`]: random numbers from the seed;
//! - [`world`]: the hosts and the network; [`place`]: a host with its node; [`disk`]: the node's disk; [`net`]: gRPC
//!   over the simulated network; [`clients`]: the load; [`operator`]: changes the membership;
//! - [`nemesis`]: the faults; [`links`]: resets and refusals of connections between nodes;
//! - [`schedules`]: schedules that run through all faults, and whether each planned time has one run; [`sagas`]: sagas, and
//!   whether each has ended as it must; [`charges`]: a dependency with outages, redrives, and a singleton;
//! - [`events`]: catch-ups, replays, and sagas that events drive;
//! - [`outages`]: whether the lease clock stands still while a leader can commit nothing;
//! - [`raft_groups`]: a second Raft group through all faults, and what two groups carry;
//! - [`region`]: archivers and a standby through all faults, and the loss of the whole cluster;
//! - [`truth`]: the committed entries, and whether the replicas agree; [`checks`]: what must hold at the end;
//!   [`trace`]: all events with their times;
//! - [`mod@run`]: runs one seed; [`report`]: prints its result; [`fleet`]: runs many seeds; [`args`]: the command line;
//! - [`matrix`]: a crash at each point on the way of each ack of a saga; [`trap`]: cuts the power there;
//! - [`planted`]: builds known bugs in, and checks that a seed catches each.

pub mod args;
pub mod charges;
pub mod checks;
pub mod clients;
pub mod disk;
pub mod events;
pub mod fleet;
pub mod links;
pub mod matrix;
pub mod nemesis;
pub mod net;
pub mod nodes;
pub mod operator;
pub mod options;
pub mod outages;
pub mod place;
pub mod planted;
pub mod raft_groups;
pub mod region;
pub mod report;
pub mod rng;
pub mod run;
pub mod sagas;
pub mod schedules;
pub mod trace;
pub mod trap;
pub mod truth;
pub mod world;
