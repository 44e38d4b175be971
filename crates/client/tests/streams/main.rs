//! The SDK's streams against a small server of these tests, and against connections that are cut.

#[cfg(feature = "postgres")]
mod attributes;
mod consuming;
mod health;
#[cfg(feature = "postgres")]
mod hosting;
mod keeping;
mod leader;
mod overdue;
mod participating;
mod producing;
mod proxy;
mod server;
mod status;
#[cfg(feature = "postgres")]
mod transactions;
mod values;
mod working;
