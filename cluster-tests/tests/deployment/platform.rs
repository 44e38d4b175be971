//! The chart on a company's platform: an Ingress, OpenShift, a mesh, and additions to the pods.

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use ticketrail_cluster_tests::deployment::Deployment;

use crate::chart::{rendered, values};
use crate::{configuration, program};

fn platform(more: &[&str]) -> anyhow::Result<Deployment> {
    let file = values("platform").display().to_string();
    rendered(&program("helm")?, &[&["--values", file.as_str()], more].concat())
}

fn at<'d>(deployment: &'d Deployment, kind: &str, name: &str, path: &str) -> anyhow::Result<&'d Value> {
    deployment
        .object(kind, name)
        .and_then(|object| object.pointer(path))
        .with_context(|| format!("{kind} {name}{path}"))
}

#[test]
#[ignore = "needs Helm"]
fn an_ingress_turns_the_console_on_under_its_address_and_needs_an_access_file() -> anyhow::Result<()> {
    let deployment = platform(&[])?;
    let printed = configuration(&deployment, 0)?;
    for expected in ["console = true", "console_url = \"https://ops.shop.example/ticketrail\""] {
        ensure!(printed.lines().any(|line| line == expected), "expected {expected} in:\n{printed}");
    }
    ensure!(at(&deployment, "Ingress", "ticketrail", "/spec/rules/0/http/paths/0/path")? == "/ticketrail");
    for (wrong, cause) in
        [("access.secret=,insecure=true", "access.secret with an Ingress"), ("ingress.host=", "ingress.host")]
    {
        let refused = platform(&["--set", wrong]).err().context(wrong)?;
        ensure!(refused.to_string().contains(cause), "{wrong}: {refused}");
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm"]
fn no_pod_names_a_user_if_the_platform_assigns_one() -> anyhow::Result<()> {
    let deployment = platform(&[])?;
    for pod in [
        at(&deployment, "StatefulSet", "ticketrail", "/spec/template/spec")?,
        at(&deployment, "CronJob", "ticketrail-backup", "/spec/jobTemplate/spec/template/spec")?,
    ] {
        let expected = json!({ "runAsNonRoot": true, "fsGroupChangePolicy": "OnRootMismatch", "seccompProfile": { "type": "RuntimeDefault" } });
        ensure!(pod["securityContext"] == expected, "{pod:#}");
        let container = &pod["containers"][0]["securityContext"];
        ensure!(container["privileged"] == false && container["readOnlyRootFilesystem"] == true, "{pod:#}");
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm"]
fn objects_and_servers_get_their_additions() -> anyhow::Result<()> {
    let deployment = platform(&[])?;
    for (_, object) in &deployment.objects {
        ensure!(object["metadata"]["labels"]["cost-centre"] == "orders", "{object:#}");
    }
    ensure!(deployment.environment(0).iter().any(|(name, _)| name == "HTTPS_PROXY"));
    let pod = at(&deployment, "StatefulSet", "ticketrail", "/spec/template/spec")?;
    for list in [&pod["volumes"], &pod["containers"][0]["volumeMounts"]] {
        let has = |name: &str| list.as_array().into_iter().flatten().any(|entry| entry["name"] == name);
        ensure!(has("company-ca") && has("kubernetes") && has("access"), "{list:#}");
    }
    Ok(())
}

/// By their names alone, a mesh would take the ports for plaintext.
#[test]
#[ignore = "needs Helm"]
fn each_port_says_its_protocol() -> anyhow::Result<()> {
    for (set, expected) in [("insecure=false", ["tls", "https"]), ("tls.secret=,insecure=true", ["grpc", "http"])] {
        let deployment = platform(&["--set", set])?;
        for (port, expected) in expected.into_iter().enumerate() {
            ensure!(
                at(&deployment, "Service", "ticketrail", &format!("/spec/ports/{port}/appProtocol"))? == expected,
                "{set}"
            );
        }
        ensure!(at(&deployment, "Service", "ticketrail-peers", "/spec/ports/0/appProtocol")? == "tcp");
    }
    Ok(())
}
