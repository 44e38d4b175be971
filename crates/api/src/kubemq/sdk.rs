//! Where the SDKs need different things of the server. The user agent of its gRPC library tells which SDK calls.

use std::time::Duration;

use tonic::Request;

/// The SDKs that have needs of their own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Sdk {
    Cpp,
    Elixir,
    /// Java and Kotlin.
    Jvm,
    Ruby,
    Rust,
    Other,
}

/// Which settlements a client wants to have answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Wants {
    Nothing,
    Errors,
    All,
}

impl Sdk {
    pub(super) fn of<T>(request: &Request<T>) -> Self {
        let user_agent = request.metadata().get("user-agent").and_then(|value| value.to_str().ok());
        Self::named(user_agent.unwrap_or_default())
    }

    fn named(user_agent: &str) -> Self {
        match user_agent {
            // This SDK makes its own channel, which names only the C library. All others on that library name their language first.
            agent if agent.starts_with("grpc-c/") || agent.starts_with("grpc-ruby") => Self::Ruby,
            agent if agent.starts_with("tonic/") => Self::Rust,
            agent if agent.contains("grpc-c++") => Self::Cpp,
            agent if agent.contains("grpc-elixir") => Self::Elixir,
            agent if agent.contains("grpc-java") => Self::Jvm,
            _ => Self::Other,
        }
    }

    pub(super) fn wants(self) -> Wants {
        match self {
            // They take the next answer on the stream for that of their next poll, whatever it is.
            Self::Cpp | Self::Rust => Wants::Nothing,
            // It waits ten seconds for each answer.
            Self::Ruby => Wants::All,
            Self::Elixir | Self::Jvm | Self::Other => Wants::Errors,
        }
    }

    /// How long a poll waits that has asked for `wait_ms`.
    pub(super) fn wait(self, wait_ms: i32) -> Duration {
        let asked = match u64::try_from(wait_ms).unwrap_or(0) {
            // The SDK for C++ sends seconds where milliseconds belong.
            1..1_000 => Duration::from_secs(1),
            wait_ms => Duration::from_millis(wait_ms),
        };
        // Some give a poll up after 30 or 60 seconds, whatever it has asked for, and do not say so. Messages in a later answer would
        // be leased to a worker that never sees them.
        match self {
            Self::Elixir => asked.min(Duration::from_secs(25)),
            Self::Jvm | Self::Ruby => asked.min(Duration::from_secs(55)),
            Self::Cpp | Self::Rust | Self::Other => asked,
        }
    }

    /// Whether it opens a stream for each poll, and leaves it open.
    pub(super) fn abandons_streams(self) -> bool {
        self == Self::Elixir
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_sdk_gets_the_answers_that_it_can_bear() {
        for (user_agent, wants) in [
            ("tonic/0.12.3", Wants::Nothing),
            ("grpc-c++/1.60.0 grpc-c/38.0.0 (linux; chttp2)", Wants::Nothing),
            ("grpc-ruby/1.66.0 grpc-c/43.0.0 (linux; chttp2)", Wants::All),
            ("grpc-c/29.0.0 (linux; chttp2)", Wants::All),
            ("grpc-python/1.85.3 grpc-c/58.0.0 (linux; chttp2)", Wants::Errors),
            ("grpc-csharp/2.46.6 grpc-c/24.0.0 (linux; chttp2)", Wants::Errors),
            ("", Wants::Errors),
        ] {
            assert_eq!(Sdk::named(user_agent).wants(), wants, "{user_agent}");
        }
    }

    #[test]
    fn a_poll_is_answered_before_its_sdk_gives_it_up() {
        let wait = |user_agent, wait_ms| Sdk::named(user_agent).wait(wait_ms).as_secs();
        let agents = ["grpc-elixir/0.11.5", "grpc-java-netty/1.75.0", "grpc-c/29.0.0", "grpc-go/1.82.1"];
        assert_eq!(agents.map(|agent| wait(agent, 120_000)), [25, 55, 55, 120]);
        assert_eq!(agents.map(|agent| wait(agent, 10_000)), [10; 4]);
        assert_eq!([-1, 0, 5].map(|wait_ms| wait("grpc-c++/1.60.0", wait_ms)), [0, 0, 1]);
    }
}
