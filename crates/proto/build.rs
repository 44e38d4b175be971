//! Compiles `proto/` with protox: no protoc is needed.

use std::error::Error;
use std::path::{Path, PathBuf};

use prost::Message as _;

const API: &[&str] = &[
    "ticketrail/v1/common.proto",
    "ticketrail/v1/key.proto",
    "ticketrail/v1/message.proto",
    "ticketrail/v1/queue.proto",
    "ticketrail/v1/queue_service.proto",
    "ticketrail/v1/topic_service.proto",
    "ticketrail/v1/saga_service.proto",
    "ticketrail/v1/commit_service.proto",
    "ticketrail/v1/schedule_service.proto",
    "ticketrail/v1/dead_letter_service.proto",
    "ticketrail/v1/singleton_service.proto",
    "ticketrail/v1/dependency_service.proto",
    "ticketrail/v1/admin_service.proto",
    "ticketrail/v1/cluster_service.proto",
];

const SERVER_ONLY: &[&str] = &[
    "kubemq/kubemq.proto",
    "keda/externalscaler.proto",
    "ticketrail/raft/v1/header.proto",
    "ticketrail/raft/v1/raft.proto",
    "ticketrail/raft/v1/forward.proto",
    "ticketrail/raft/v1/member.proto",
];

fn main() -> Result<(), Box<dyn Error>> {
    // A build script runs in its package's folder. A path taken when it was compiled would lead into another checkout where
    // two share a target folder.
    // `proto` is a link, which `cargo package` turns into a folder, and git without symbolic links into a file.
    let root = Path::new(if Path::new("proto").is_dir() { "proto" } else { "../../proto" });
    println!("cargo:rerun-if-changed={}", root.display());
    let server = std::env::var_os("CARGO_FEATURE_SERVER").is_some();
    let descriptors = protox::compile(API.iter().chain(if server { SERVER_ONLY } else { &[] }), [root])?;
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    std::fs::write(out.join("ticketrail.binpb"), descriptors.encode_to_vec())?;
    tonic_prost_build::configure().build_server(server).bytes(".").btree_map(".").compile_fds(descriptors)?;
    Ok(())
}
