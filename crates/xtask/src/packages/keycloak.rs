//! Keycloak from Maven Central, for `cargo xtask soak keycloak`.

use std::process::Command;

use super::{Environment, MARK, Toolchain, empty, is_installed, run_quietly};
use crate::files;
use crate::workspace::Workspace;

const VERSION: &str = "26.7.3";
const SHA256: &str = "77657f30b7e90d70f727712ce1c967f430fd6a5e9f458d32d8c6df0635345f47";

/// Installs it next to the build. The environment tells the test where it is, and has a JDK.
pub(crate) fn ensure(workspace: &Workspace) -> Result<Environment, String> {
    let (mut environment, folder) = (Toolchain::Java.ensure(workspace)?, workspace.target().join("keycloak"));
    let distribution = folder.join(format!("keycloak-{VERSION}"));
    if !is_installed(&folder, SHA256) {
        let archive = folder.join(format!("keycloak-quarkus-dist-{VERSION}.tar.gz"));
        let run = |command: &mut Command| {
            environment.apply(command);
            run_quietly(command.current_dir(&folder))
        };
        empty(&folder)?;
        files::create_parent(&archive)?;
        run(Command::new("mvn")
            .args([
                "--batch-mode",
                "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy",
                "-DoutputDirectory=.",
            ])
            .arg(format!("-Dartifact=org.keycloak:keycloak-quarkus-dist:{VERSION}:tar.gz")))?;
        files::expect("the checksum of Keycloak", &files::sha256(&archive)?, SHA256)?;
        files::unpack(&archive, &folder)?;
        run(Command::new(distribution.join("bin/kc.sh")).args(["build", "--db", "dev-file"]))?;
        files::write(&folder.join(MARK), SHA256)?;
    }
    environment.add_variable("TICKETRAIL_TEST_KEYCLOAK", distribution);
    Ok(environment)
}
