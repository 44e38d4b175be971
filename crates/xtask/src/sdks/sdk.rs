//! The SDKs below `sdks/`.

/// The folder of all SDKs but Rust's, in the checkout and in the target folder.
pub(crate) const FOLDER: &str = "sdks";

/// An SDK with a folder in [`FOLDER`], and a script `tasks` there.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Sdk {
    Java,
    TypeScript,
    Python,
    Go,
}

impl Sdk {
    /// The slowest to build first, so that the others fit beside it.
    pub(crate) const ALL: [Sdk; 4] = [Sdk::Java, Sdk::TypeScript, Sdk::Python, Sdk::Go];

    /// The name of its folder.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Sdk::Java => "java",
            Sdk::TypeScript => "typescript",
            Sdk::Python => "python",
            Sdk::Go => "go",
        }
    }

    pub(super) fn named(name: &str) -> Option<Sdk> {
        Sdk::ALL.into_iter().find(|sdk| sdk.name() == name)
    }

    /// The SDK in whose folder `path` is.
    pub(crate) fn of_path(path: &str) -> Option<Sdk> {
        let (name, _) = path.strip_prefix(FOLDER)?.strip_prefix('/')?.split_once('/')?;
        Sdk::named(name)
    }

    /// The program of its toolchain that its tasks start.
    pub(super) fn toolchain(self) -> &'static str {
        match self {
            Sdk::Java => "mvn",
            Sdk::TypeScript => "npm",
            Sdk::Python => "python3",
            Sdk::Go => "go",
        }
    }

    /// Its drivers: the name in the conformance suite, and the program that `tasks build` writes.
    pub(super) fn drivers(self) -> Vec<(&'static str, &'static str)> {
        let asyncio = (self == Sdk::Python).then_some(("python-asyncio", "driver-asyncio"));
        [(self.name(), "driver")].into_iter().chain(asyncio).collect()
    }

    /// Whether its package manager installs from a git URL.
    pub(crate) fn installs_from_git(self) -> bool {
        matches!(self, Sdk::Python | Sdk::Go)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_belongs_to_the_sdk_of_its_folder() {
        assert_eq!(Sdk::of_path("sdks/go/worker.go"), Some(Sdk::Go));
        assert_eq!(Sdk::of_path("sdks/java/client/pom.xml"), Some(Sdk::Java));
        for path in ["sdks/README.md", "sdks/go", "sdks/gopher/a.go", "sdks2/go/a.go", "docs/sdks/go/a.go"] {
            assert_eq!(Sdk::of_path(path), None, "{path}");
        }
    }
}
