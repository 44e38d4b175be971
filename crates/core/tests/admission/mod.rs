//! Admission at load: a leader that refuses what it may without a log entry, and the real `apply`, in steps of cluster time.

mod bounds;
mod leader;
mod overload;
