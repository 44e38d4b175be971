//! Drill 46: an archive in buckets with versioning and Object Lock, which fail, throttle and lose objects.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use ticketrail_cluster_tests::archive::{Archive, json};
use ticketrail_cluster_tests::load;
use ticketrail_poll::{pass, poll};
use ticketrail_s3::{Behaviour, S3};

use super::Drill;
use crate::scene::Scene;
use crate::world::USUAL;

pub(super) const DRILL: Drill = Drill {
    number: 46,
    name: "buckets",
    broken: "An archiver starts while SeaweedFS is down. A bucket with versioning throttles it, and one with Object Lock demands \
             checksums. In each, a chunk is deleted and a base is damaged. The archiver is stopped right after a write.",
    holds: "The archiver repairs the archive by itself, and a restore has every message.",
    tools: &[],
    setup: USUAL,
    run,
};

const REPAIRS_WITHIN: Duration = Duration::from_secs(120);
/// The messages of each write. Those of the first one are so large that a base is uploaded in parts.
const BATCH: u64 = 600;

fn run(scene: &mut Scene) -> anyhow::Result<()> {
    let s3 = S3::start()?;
    scene.start()?;
    let (addresses, home) = (scene.world.cluster.addresses(), scene.world.home().to_owned());
    let mut sent = 0;
    let mut send = |bytes| {
        sent += BATCH;
        load::fill(&addresses, &format!("orders-{sent}"), BATCH, bytes).map(|_| sent)
    };
    send(16 << 10)?;
    for (name, behaviour) in [("versioned", Behaviour::Throttle(5)), ("locked", Behaviour::DemandChecksums)] {
        let archive = Archive { url: format!("{}/orders", s3.versioned_bucket(name == "locked")?), env: s3.env() };
        s3.set(Behaviour::Down)?;
        let archiver = archive.archiver(&addresses, home.join(format!("{name}.log")))?;
        archiver.until_metric("ticketrail_archive_problem{kind=\"store\"}", |problem| problem == 1.0)?;
        s3.set(behaviour)?;
        let catch_up =
            || archive.until_current_with(|| load::one_message(&addresses, "ticks")).with_context(|| archiver.log());
        for content in [None, Some("damaged")] {
            catch_up()?;
            send(100)?;
            let status = catch_up()?;
            let object =
                newest_object(&status, content.is_none()).with_context(|| format!("expected a base in {status}"))?;
            let logged = archiver.log().len();
            scene.nemesis.begin("objects lost", name, &object);
            s3.replace(&format!("{}/{object}", archive.url), content)?;
            let repaired = poll(REPAIRS_WITHIN, || {
                pass(Duration::from_millis(200));
                Ok(archiver.log()[logged..].contains("bytes: the archive is damaged").then_some(()))
            });
            repaired.with_context(|| format!("expected a new base after the loss of {object}:\n{}", archiver.log()))?;
            scene.nemesis.effect("objects lost", name, "the archiver has found it", 1);
            scene.nemesis.end("objects lost", name, "a new base is complete");
        }
        let all = send(100)?;
        archiver.stop()?;
        let restored = json(archive.command("restore")?.arg("--data-dir").arg(home.join(name)))?;
        ensure!(restored["messages"] == all, "expected {all} messages from the {name} bucket, but got {restored}");
        scene.say(format!("the {name} bucket was repaired twice, and restores all {all} messages"));
    }
    scene.world.cluster.stop_all()?;
    scene.finish_own(sent, Duration::ZERO);
    Ok(())
}

/// The newest chunk in the status of an archive, or the manifest of its newest base.
fn newest_object(status: &serde_json::Value, is_chunk: bool) -> Option<String> {
    let (cluster, base) = (status["cluster_id"].as_str()?, status["bases"].as_array()?.last()?["name"].as_str()?);
    let chunk = status["raft_groups"][0]["chunks"].as_u64()? - 1;
    Some(if is_chunk { format!("{cluster}/log/1/{chunk:020}") } else { format!("{cluster}/base/{base}/MANIFEST.json") })
}
