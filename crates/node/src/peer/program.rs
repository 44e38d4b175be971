//! Which program a member runs: its version, and the newest format that it can read.

use std::fmt;

use ticketrail_core::command::UseFormat;
use ticketrail_proto::raft as pb;

/// The only release that speaks the protocol between peers and does not report its version. Its refusal names it.
const UNREPORTED: pb::Version = pb::Version { major: 0, minor: 1, patch: 0 };

/// The program of a member. It is displayed as its version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Program {
    version: pb::Version,
    /// The newest format of log entries that it can read.
    pub entry_format: u32,
}

impl Program {
    /// The program of this node.
    pub const THIS: Self = Self {
        version: pb::Version {
            major: number(env!("CARGO_PKG_VERSION_MAJOR")),
            minor: number(env!("CARGO_PKG_VERSION_MINOR")),
            patch: number(env!("CARGO_PKG_VERSION_PATCH")),
        },
        entry_format: UseFormat::newest().format,
    };

    /// The program that a peer has described.
    pub(crate) fn from_wire(version: Option<pb::Version>, entry_format: u32) -> Self {
        Self { version: version.unwrap_or(UNREPORTED), entry_format }
    }

    /// The description of the program of `node`, which has applied the log up to `applied_index`.
    pub(crate) fn to_wire(self, node: u64, applied_index: u64) -> pb::MemberProgram {
        pb::MemberProgram { node, version: Some(self.version), entry_format: self.entry_format, applied_index }
    }

    pub(crate) fn version(self) -> pb::Version {
        self.version
    }

    /// Whether it lacks this node's newest format.
    pub(crate) fn is_older(self) -> bool {
        self.entry_format < Self::THIS.entry_format
    }

    /// Whether it cannot read any format in which this node serves.
    pub(crate) fn is_too_old(self) -> bool {
        self.entry_format < UseFormat::OLDEST_SERVED
    }

    /// Why this node does not work with `node`, which runs this program, and what an operator can do.
    pub(crate) fn no_rolling_upgrade(self, node: u64) -> String {
        let this = Self::THIS;
        if self.is_too_old() {
            return format!(
                "node {node} runs {self}, which cannot work with {this}: stop every node that runs a release before 0.4.0, and start \
                 it with {this}"
            );
        }
        format!(
            "node {node} runs {self}, and the upgrade to {self} was never finalized: go back to {self} on this node, run \
             `rail cluster finalize-upgrade`, and then upgrade to {this}"
        )
    }
}

impl fmt::Display for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let pb::Version { major, minor, patch } = self.version;
        write!(f, "{major}.{minor}.{patch}")
    }
}

/// A part of the package's version. It is evaluated by the compiler.
const fn number(text: &str) -> u32 {
    match u32::from_str_radix(text, 10) {
        Ok(number) => number,
        Err(_) => panic!("expected a number in the version of the package"),
    }
}
