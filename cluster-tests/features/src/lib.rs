//! No code: the `[dev-dependencies]` of this package turn on every feature that the whole workspace does.
//!
//! Cargo chooses features by the packages on its command line, and compiles a crate again for each choice. Select this package
//! beside any other, as in `cargo test -p ticketrail-node -p ticketrail-features`, and the build of the workspace is used again.
//! `cargo xtask arrows` checks that the two choices are the same.
