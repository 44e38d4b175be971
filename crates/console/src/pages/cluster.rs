//! The cluster and its nodes. Any node can tell, also while there is no leader.

use maud::{Markup, html};
use serde::Deserialize;
use ticketrail_client::{ClusterInfo, ClusterMember, NodeStatus};

use crate::act::Verb;
use crate::look::Look;
use crate::page::{Page, Tab};
use crate::problem::Problem;
use crate::rail;
use crate::text::{number, short, size, stamp};
use crate::ui::{self, chip, facts};

/// The page has no choices.
#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Asked {}

/// Shows the page.
pub(crate) async fn show(look: Look, _: Asked) -> Result<Page, Problem> {
    let admin = look.client.admin();
    let (cluster, status) = futures::try_join!(admin.cluster(), admin.status())?;
    let live = html! {
        (members(&look, &cluster))
        (node(&status))
    };
    let rest = rail::same(&look, "cluster status", &[]);
    Ok(Page { title: "Cluster".to_owned(), tab: Tab::Cluster, live, rest, ..Page::default() })
}

/// The Raft groups without a leader, while the cluster as a whole has one.
pub(super) fn leaderless(cluster: &ClusterInfo) -> Vec<u32> {
    let groups =
        cluster.raft_group_leaders.iter().filter(|(_, leader)| cluster.leader_id.is_some() && leader.is_none());
    groups.map(|(group, _)| *group).collect()
}

/// The members, and what is wrong with them.
pub(crate) fn members(look: &Look, cluster: &ClusterInfo) -> Markup {
    let alive = cluster.members.iter().filter(|member| member.voter && member.alive).count();
    let voters = cluster.members.iter().filter(|member| member.voter).count();
    let newest = cluster.members.iter().filter_map(|member| member.matched_index).max().unwrap_or_default();
    let leads = |member: &ClusterMember| cluster.leader_id == Some(member.node_id);
    let head = html! {
        th scope="col" { "Node" }
        th scope="col" { "State" }
        th scope="col" { "Version" }
        th.w scope="col" { "Address" }
        th.n.w scope="col" { "Behind" }
        th scope="col" {
            span.quiet { "Actions" }
        }
    };
    let rows = html! {
        @for member in &cluster.members {
            @let id = member.node_id.to_string();
            tr data-key=(id) {
                th scope="row" {
                    @if member.name.is_empty() { "Node " (id) } @else {
                        (member.name)
                        " "
                        span.text { (id) }
                    }
                }
                td {
                    @match (member.alive, leads(member)) {
                        (false, _) => (chip("bad", "down")),
                        (true, true) => (chip("good", "leads")),
                        (true, false) => (chip("good", "alive")),
                    }
                    @if member.outdated { " " (chip("bad", "too old to replicate")) }
                    @if !member.voter { " " (chip("", "no vote")) }
                    @if member.disk_low { " " (chip("bad", "disk nearly full")) }
                }
                td { @if let Some(version) = &member.version { (version) } }
                td.w { (member.client_address) }
                td.n.w { @if let Some(index) = member.matched_index { (number(newest.saturating_sub(index))) } }
                td {
                    @if cluster.leader_id.is_some() && member.alive && member.voter && !leads(member) {
                        (Verb::TransferLeader.link(look, "Make leader", [("id", id.as_str()), ("name", &member.name)]))
                    }
                }
            }
        }
    };
    html! {
        @if cluster.leader_id.is_none() {
            div.notice.bad role="alert" {
                strong { "There is no leader now" }
                p {
                    "No call is served until a majority of the nodes is alive and has elected one, which takes about a \
                     second. Acknowledged data is safe."
                }
            }
        }
        @if alive * 2 <= voters && voters > 1 && cluster.leader_id.is_some() {
            div.notice.bad {
                strong { "Only " (alive) " of " (voters) " nodes answer." }
            }
        }
        @for group in leaderless(cluster) {
            div.notice.bad {
                strong { "Raft group " (group) " has no leader" }
                ": its namespaces are not served."
            }
        }
        @if let Some(pending) = cluster.pending_format {
            div.notice {
                strong { "The upgrade is not finalized" }
                p {
                    "Nodes can still be rolled back, and features that need format " (pending) " are refused. Once all nodes \
                     are upgraded, run " code { "rail cluster finalize-upgrade" } "."
                }
            }
        }
        (ui::table("Nodes", &head, &rows))
        (facts([
            (
                "Survives the loss of",
                cluster.leader_id.map(|_| html! {
                    @match alive.saturating_sub(voters / 2 + 1) {
                        0 => "no further node",
                        1 => "one more node",
                        more => { (more) " more nodes" }
                    }
                })
            ),
            ("Format", Some(html! { (cluster.entry_format) })),
            ("Term", Some(html! { (number(cluster.term)) })),
            ("Membership change in progress", cluster.changing.then(|| html! { "yes" })),
            ("Cluster", Some(html! { code { (cluster.cluster_id) } })),
            (
                "Recovered from one disk",
                cluster.recovery.as_ref().map(
                    |recovery| html! {
                        (stamp(recovery.recovered_at)) ", of cluster " code { (recovery.from_cluster_id) }
                    }
                )
            ),
        ]))
    }
}

fn node(status: &NodeStatus) -> Markup {
    let disk = &status.disk;
    html! {
        section {
            h2 { "The responding node" }
            (facts([
                ("Node", Some(html! { (status.node_id) ", " (status.role.as_str()) })),
                ("Version", Some(html! { (status.version) })),
                ("Running for", Some(html! { (short(status.uptime)) })),
                (
                    "Disk",
                    Some(html! {
                        (size(disk.free_bytes)) " free of " (size(disk.total_bytes))
                        @if disk.low { " " (chip("bad", "nearly full")) }
                    })
                ),
                (
                    "Log",
                    Some(html! {
                        (number(status.last_log_index)) " entries, "
                        (number(status.last_log_index.saturating_sub(status.applied_index))) " not applied yet"
                    })
                ),
                ("Waiting workers", Some(html! { (number(status.waiting_receives)) })),
                (
                    "Settings that weaken a guarantee",
                    (!status.unsafe_settings.is_empty()).then(
                        || html! { (chip("bad", &status.unsafe_settings.join(", "))) }
                    )
                ),
            ]))
        }
    }
}
