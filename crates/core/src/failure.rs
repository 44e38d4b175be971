//! What a worker says of a failed attempt. Queues, sagas and breakers all keep it.

/// Why an attempt failed, in the worker's words.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Failure {
    /// A short code to group failures by.
    #[prost(string, tag = "1")]
    pub code: String,
    /// A text for people.
    #[prost(string, tag = "2")]
    pub text: String,
}
