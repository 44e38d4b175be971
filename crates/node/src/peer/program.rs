//! Which program a member runs: its version, and the newest format that it can read.

use std::fmt;

use ticketrail_core::command::UseFormat;
use ticketrail_proto::raft as pb;

/// The only release that speaks the protocol between peers and does not report its version.
const UNREPORTED: pb::Version = pb::Version { major: 0, minor: 1, patch: 0 };

/// The program of a member. It is displayed as its version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Program {
    version: pb::Version,
    /// The newest format of log entries that it can read; 0: it is too old to say.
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
