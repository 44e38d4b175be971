//! The chart's Deployments for the outbox relay.

use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use ticketrail_cluster_tests::server::rail;

use crate::backups::{object, with_values};
use crate::{program, run, said};

#[test]
#[ignore = "needs Helm"]
fn each_relay_is_a_client_with_its_own_pods_and_alerts() -> anyhow::Result<()> {
    let helm = program("helm")?;
    let deployment = with_values(&helm, "outbox", &[])?;
    let servers = &object(&deployment, "StatefulSet", "ticketrail")?["spec"]["template"]["spec"];
    for (relay, replicas) in [("shop", 2), ("bank", 3)] {
        let name = format!("ticketrail-outbox-{relay}");
        let spec = |kind| object(&deployment, kind, &name).map(|object| &object["spec"]);
        let pods = json!({ "app.kubernetes.io/name": "ticketrail-outbox", "app.kubernetes.io/component": relay });
        let (set, monitor) = (spec("Deployment")?, spec("ServiceMonitor")?);
        let selectors = [
            &set["template"]["metadata"]["labels"],
            &spec("Service")?["selector"],
            &spec("NetworkPolicy")?["podSelector"]["matchLabels"],
            &spec("PodDisruptionBudget")?["selector"]["matchLabels"],
            &monitor["selector"]["matchLabels"],
        ];
        ensure!(set["replicas"] == replicas && selectors.iter().all(|found| **found == pods), "{selectors:?}");
        ensure!(monitor["endpoints"][0]["relabelings"][0]["replacement"] == format!("ticketrail/{name}"), "{monitor}");
        let pod = &set["template"]["spec"];
        for context in ["/securityContext", "/containers/0/securityContext"] {
            ensure!(pod.pointer(context) == servers.pointer(context), "{context}: {pod}");
        }
        ensure!(pod["volumes"][0]["secret"]["items"] == json!([{ "key": "ca.crt", "path": "ca.crt" }]), "{pod}");
        // Without a database, `rail` gets past its flags and no further.
        let words = pod["containers"][0]["command"].as_array().context("a command")?;
        let output = run(Command::new(rail()?).args(words.iter().skip(1).filter_map(Value::as_str)).env_clear())?;
        ensure!(said(&output).contains("expected the URL of a database"), "{words:?}: {}", said(&output));
    }
    let clients = &object(&deployment, "NetworkPolicy", "ticketrail")?["spec"]["ingress"][1]["from"];
    ensure!(clients[2]["podSelector"]["matchLabels"]["app.kubernetes.io/name"] == "ticketrail-outbox", "{clients}");
    let restoring = with_values(&helm, "outbox", &["--set", "restore.from=latest"])?;
    ensure!(object(&restoring, "Deployment", "ticketrail-outbox-shop")?["spec"]["replicas"] == 0, "expected no relay");
    Ok(())
}

#[test]
#[ignore = "needs Helm"]
fn relays_that_could_not_work_are_refused() -> anyhow::Result<()> {
    let helm = program("helm")?;
    for (wrong, cause) in [
        ("outbox.relays[1].name=shop", "two are named shop"),
        ("outbox.relays[1].namespace=default,outbox.relays[1].singleton=shop-outbox", "both have shop-outbox"),
        ("outbox.relays[0].token.secret=", "no token.secret"),
        ("outbox.relays[0].database.env.PGPASSWORD=x", "/outbox/relays/0/database/env/PGPASSWORD"),
    ] {
        let error = with_values(&helm, "outbox", &["--set", wrong]).err().map(|error| error.to_string());
        ensure!(error.as_ref().is_some_and(|error| error.contains(cause)), "{wrong}: {error:?}");
    }
    Ok(())
}
