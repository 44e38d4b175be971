//! The configuration of the image, from the last stage of the Dockerfile.

use serde_json::{Value, json};

/// What `deploy/rootfs.sh` stands for. The stage may copy nothing else.
const FILES: &str = "--from=rootfs /rootfs /";

/// The `config` object of an OCI image. Refuses whatever would make Docker build another image than ours.
pub(super) fn config(dockerfile: &str) -> Result<Value, String> {
    let lines: Vec<&str> = dockerfile.lines().map(str::trim).filter(|line| !line.starts_with('#')).collect();
    let text = lines.join("\n").replace("\\\n", " ");
    let (_, stage) =
        text.split_once("FROM scratch\n").ok_or("expected `FROM scratch` in the Dockerfile, but got none")?;
    let mut config = json!({});
    let mut environment = Vec::new();
    for line in stage.lines().filter(|line| !line.is_empty()) {
        let unknown = || format!("expected what {} can do without Docker, but the Dockerfile has `{line}`", file!());
        // Docker would expand variables and escapes.
        let (name, rest) = line.split_once(' ').filter(|_| !line.contains(['$', '\\', '\''])).ok_or_else(unknown)?;
        let list = || serde_json::from_str::<Vec<String>>(rest).map_err(|_| unknown());
        match name {
            "COPY" if rest == FILES => {}
            "ENV" => {
                let variables = pairs(rest).ok_or_else(unknown)?;
                environment.extend(variables.iter().map(|(name, value)| format!("{name}={value}")));
            }
            "LABEL" => {
                for (name, value) in pairs(rest).ok_or_else(unknown)? {
                    config["Labels"][name] = json!(value);
                }
            }
            "EXPOSE" if !rest.contains(['/', '-']) => {
                for port in rest.split_whitespace() {
                    config["ExposedPorts"][format!("{port}/tcp")] = json!({});
                }
            }
            "VOLUME" => {
                for folder in list()? {
                    config["Volumes"][folder] = json!({});
                }
            }
            "ENTRYPOINT" => config["Entrypoint"] = json!(list()?),
            "CMD" => config["Cmd"] = json!(list()?),
            "USER" => config["User"] = json!(rest),
            "WORKDIR" => config["WorkingDir"] = json!(rest),
            "STOPSIGNAL" => config["StopSignal"] = json!(rest),
            _ => return Err(unknown()),
        }
    }
    config["Env"] = json!(environment);
    Ok(config)
}

/// Reads `a=b c="d e"`.
fn pairs(mut text: &str) -> Option<Vec<(&str, &str)>> {
    let mut pairs = Vec::new();
    while !text.is_empty() {
        let (name, rest) = text.split_once('=').filter(|(name, _)| !name.contains([' ', '"']))?;
        let (value, rest) = match rest.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"')?,
            None => rest.split_once(' ').unwrap_or((rest, "")),
        };
        pairs.push((name, value));
        text = rest.trim_start();
    }
    Some(pairs)
}

#[cfg(test)]
mod tests {
    use super::*;

    const OURS: &str = include_str!("../../../../deploy/Dockerfile");

    #[test]
    fn only_the_last_stage_configures_the_image() {
        let text = "FROM a AS rootfs\nENV X=1\n\nFROM scratch\nLABEL a=\"b c\" \\\n  d=e\nCOPY --from=rootfs /rootfs /\n\
                    # Why.\nENV A=1 \\\n  B=x=y\nENV C=\nUSER 1:2\nWORKDIR /d\nVOLUME [\"/d\"]\nEXPOSE 1 2\n\
                    STOPSIGNAL SIGINT\nENTRYPOINT [\"/p\", \"q\"]\nCMD [\"r\"]\n";
        let expected = json!({
            "Labels": {"a": "b c", "d": "e"}, "Env": ["A=1", "B=x=y", "C="], "User": "1:2", "WorkingDir": "/d",
            "Volumes": {"/d": {}}, "ExposedPorts": {"1/tcp": {}, "2/tcp": {}}, "StopSignal": "SIGINT",
            "Entrypoint": ["/p", "q"], "Cmd": ["r"],
        });
        assert_eq!(config(text), Ok(expected));
    }

    #[test]
    fn our_dockerfile_is_understood_and_what_only_docker_could_do_is_refused() {
        assert_eq!(config(OURS).expect("a configuration")["Entrypoint"], json!(["/usr/local/bin/rail", "serve"]));
        for line in ["RUN true", "COPY a /b", "ENV A=$B", "ENV A b", "ENTRYPOINT rail serve", "FROM debian:12"] {
            let problem = config(&format!("{OURS}{line}\n")).expect_err(line);
            assert!(problem.contains(line), "{problem}");
        }
    }
}
