//! Generated gRPC and protobuf code of Ticketrail. A map of the house:
//!
//! - [`v1`]: the public API, from `proto/ticketrail/v1`; `bytes` fields are [`bytes::Bytes`], maps are sorted;
//! - [`kubemq`]: the protocol of KubeMQ's clients;
//! - [`keda`]: the protocol in which KEDA asks how many workers a queue needs;
//! - [`raft`]: what peers say to each other, from `proto/ticketrail/raft/v1`; not for clients;
//! - [`reason`]: the stable reasons of errors, as `ErrorInfo.reason` and `ItemError.reason` carry them;
//! - [`connect`]: the codes of errors in JSON over HTTP;
//! - [`metadata`]: what goes with replies;
//! - [`FILE_DESCRIPTOR_SET`]: for reflection.
//!
//! Without the default feature `server`, the crate has what a client needs: no server stubs, `kubemq`, `keda`, `raft` or descriptors.

pub mod connect;
pub mod metadata;
#[doc(hidden)]
pub mod methods;
pub mod reason;

/// The public API, `ticketrail.v1`.
#[allow(missing_docs, unreachable_pub, clippy::all, rustdoc::all)]
pub mod v1 {
    tonic::include_proto!("ticketrail.v1");
}

/// The wire protocol of KubeMQ, from `proto/kubemq`.
#[cfg(feature = "server")]
#[allow(missing_docs, unreachable_pub, clippy::all, rustdoc::all)]
pub mod kubemq {
    tonic::include_proto!("kubemq");
}

/// The wire protocol between KEDA and a scaler of its own, from `proto/keda`.
#[cfg(feature = "server")]
#[allow(missing_docs, unreachable_pub, clippy::all, rustdoc::all)]
pub mod keda {
    tonic::include_proto!("externalscaler");
}

/// What peers say to each other, `ticketrail.raft.v1`. Not for clients.
#[cfg(feature = "server")]
#[allow(missing_docs, unreachable_pub, clippy::all, rustdoc::all)]
pub mod raft {
    tonic::include_proto!("ticketrail.raft.v1");
}

/// The encoded `FileDescriptorSet` of all packages, for reflection.
#[cfg(feature = "server")]
pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/ticketrail.binpb"));

#[cfg(all(test, feature = "server"))]
mod reference;
