//! How commands, records and rejections refer to things: by namespace and name. Unlike [`names`](crate::names), these are unchecked.

/// A queue by name.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Message)]
pub struct QueueRef {
    /// The namespace.
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// The queue's name.
    #[prost(string, tag = "2")]
    pub name: String,
}

/// A topic by name.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Message)]
pub struct TopicRef {
    /// The namespace.
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// The topic's name.
    #[prost(string, tag = "2")]
    pub name: String,
}

/// A schedule by name.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Message)]
pub struct ScheduleRef {
    /// The namespace.
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// The schedule's name.
    #[prost(string, tag = "2")]
    pub name: String,
}

/// A dependency by name.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Message)]
pub struct DependencyRef {
    /// The namespace.
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// The dependency's name.
    #[prost(string, tag = "2")]
    pub name: String,
}

/// A singleton by name.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Message)]
pub struct SingletonRef {
    /// The namespace.
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// The singleton's name.
    #[prost(string, tag = "2")]
    pub name: String,
}

/// A definition by name.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Message)]
pub struct SagaName {
    /// The namespace.
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// The definition's name.
    #[prost(string, tag = "2")]
    pub name: String,
}

/// A saga's identity.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Message)]
pub struct SagaKey {
    /// The namespace.
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// The name of its definition.
    #[prost(string, tag = "2")]
    pub definition: String,
    /// The id that the caller gave it, such as an order number: 1 to 200 bytes.
    #[prost(string, tag = "3")]
    pub id: String,
    /// Whether it is a shadow. A shadow has an identity of its own beside the saga with the same id.
    #[prost(bool, tag = "4")]
    pub shadow: bool,
}
