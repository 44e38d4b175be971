//! The applied state: what `apply` reads ([`view`]), what it writes ([`writes`]), and one entry at work in between.

pub(crate) mod digest;
pub(crate) mod header;
pub(crate) mod inline_key;
pub(crate) mod overlay;
pub mod packing;
pub(crate) mod transaction;
pub mod view;
pub mod writes;

pub(crate) use transaction::Txn;
