//! A cluster with its own network and disks.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use ticketrail_cluster_tests::cluster::{Cluster, Leader, Place};

use crate::cut::{self, Rule};
use crate::names::Names;
use crate::switch::{Host, Switch, client_address, link_address};
use crate::volume::{Disk, Volume};

/// The cluster that a drill needs.
#[derive(Debug, Clone)]
pub struct Setup {
    /// The number of nodes that know each other from the start.
    pub nodes: usize,
    /// The kind of their disks.
    pub disk: Disk,
    /// Further flags for each node.
    pub args: &'static [&'static str],
    /// How the nodes reach each other.
    pub peer_route: PeerRoute,
}

/// How nodes reach each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeerRoute {
    /// At their own addresses.
    Direct,
    /// Through proxies, which the drill must start.
    ByProxy,
    /// By host names, whose addresses can change. The nodes must listen for peers on all addresses.
    ByName,
}

/// The setup of most drills.
pub const USUAL: Setup = Setup { nodes: 3, disk: Disk::Plain, args: &[], peer_route: PeerRoute::Direct };

/// Flags that keep the whole log, so that it can be replayed from its first entry.
pub const WHOLE_LOG: &[&str] = &["--log-retention-bytes", "64GiB", "--log-retention-age", "7d"];

/// The cluster with its network and disks. Dropping this kills the nodes; the kernel removes the rest.
pub struct World {
    /// The nodes.
    pub cluster: Cluster,
    hosts: Vec<Host>,
    volumes: Vec<Volume>,
    switch: Switch,
    names: Option<Names>,
    home: PathBuf,
    disk: Disk,
    /// Whether the nodes keep their whole log, so that it can be replayed from its first entry.
    pub keeps_log: bool,
}

impl World {
    /// Creates the cluster in `home`. No node runs yet.
    ///
    /// # Errors
    /// If this process has no namespaces of its own.
    pub fn make(home: &Path, run: &str, setup: &Setup) -> anyhow::Result<Self> {
        let switch = Switch::make(run).context("make a network")?;
        let mut world = Self {
            cluster: Cluster::placed(home, Vec::new(), &[])?,
            hosts: Vec::new(),
            volumes: Vec::new(),
            switch,
            names: (setup.peer_route == PeerRoute::ByName).then(|| Names::make(home)).transpose()?,
            home: home.to_owned(),
            disk: setup.disk,
            keeps_log: !setup.args.contains(&"--log-retention-bytes"),
        };
        let places: Vec<Place> = (b'a'..=b'z')
            .take(setup.nodes)
            .map(|name| world.place(&char::from(name).to_string(), setup.peer_route == PeerRoute::ByProxy))
            .collect::<anyhow::Result<_>>()?;
        let log = if world.keeps_log { WHOLE_LOG } else { &[] };
        let args: Vec<&str> = log.iter().chain(setup.args).copied().collect();
        world.cluster = Cluster::placed(home, places, &args)?;
        Ok(world)
    }

    /// Creates a place for one more node: its namespace and its disk.
    fn place(&mut self, name: &str, proxied: bool) -> anyhow::Result<Place> {
        let number = self.hosts.len();
        let host = self.switch.host(number, name).with_context(|| format!("make a network for {name}"))?;
        let home = self.home.join(name);
        self.volumes.push(Volume::make(&home.join("data"), self.disk).with_context(|| format!("a disk for {name}"))?);
        let advertised = match &mut self.names {
            Some(names) => {
                names.assign(&host)?;
                Some(host.name.clone())
            }
            None => proxied.then(|| link_address(number).to_string()),
        };
        let place = Place {
            name: name.to_owned(),
            home,
            host: host.address,
            through: host.through(),
            advertised: advertised.map(|host| format!("{host}:50001")),
        };
        self.hosts.push(host);
        Ok(place)
    }

    /// Adds a node that is not in the other nodes' list of peers. It does not run yet.
    ///
    /// # Errors
    /// If its network cannot be created.
    pub fn add(&mut self, name: &str) -> anyhow::Result<usize> {
        let place = self.place(name, false)?;
        self.cluster.add_placed(place)
    }

    /// Gives the host name of a node a new address, and returns it.
    ///
    /// # Errors
    /// If the nodes do not reach each other by name.
    pub fn move_name(&mut self, at: usize) -> anyhow::Result<Ipv4Addr> {
        let host = self.host(at)?.clone();
        self.names.as_mut().context("expected nodes with host names")?.assign(&host)
    }

    /// The directory for the files of this drill.
    pub fn home(&self) -> &Path {
        &self.home
    }

    /// The network.
    pub fn switch(&self) -> &Switch {
        &self.switch
    }

    /// The namespace of a node.
    ///
    /// # Errors
    /// If there is no such node.
    pub fn host(&self, at: usize) -> anyhow::Result<&Host> {
        self.hosts.get(at).with_context(|| format!("expected a node number {at}"))
    }

    /// The disk of a node.
    ///
    /// # Errors
    /// If there is no such node.
    pub fn volume(&self, at: usize) -> anyhow::Result<&Volume> {
        self.volumes.get(at).with_context(|| format!("expected a node number {at}"))
    }

    /// The name of a node.
    pub fn name(&self, at: usize) -> &str {
        self.cluster.nodes.get(at).map_or("?", |node| &node.name)
    }

    /// The indexes of all nodes except one.
    pub fn others(&self, at: usize) -> Vec<usize> {
        (0..self.hosts.len()).filter(|other| *other != at).collect()
    }

    /// Replaces the firewall rules at a node. Traffic that the old rules stopped is allowed again, unless `rules` stop
    /// it too.
    ///
    /// # Errors
    /// If nft refuses the rules.
    pub fn cut(&self, at: usize, rules: &[Rule]) -> anyhow::Result<()> {
        cut::set(self.host(at)?, rules)
    }

    /// The rule that cuts a node off from these other nodes. It must be set at that node.
    ///
    /// # Errors
    /// If there is no such node.
    pub fn apart(&self, way: cut::Way, others: &[usize]) -> anyhow::Result<Rule> {
        let others = others.iter().map(|at| Ok(self.host(*at)?.address)).collect::<anyhow::Result<Vec<_>>>()?;
        Ok(Rule::all(way, others))
    }

    /// The rule that cuts a node off from clients. It must be set at that node. `clients` are the numbers of their
    /// addresses.
    pub fn apart_from_clients(clients: impl IntoIterator<Item = usize>) -> Rule {
        Rule::all(cut::Way::Both, clients.into_iter().map(client_address))
    }

    /// Allows all traffic at a node. Returns how many packets were stopped.
    ///
    /// # Errors
    /// If nft fails.
    pub fn heal(&self, at: usize) -> anyhow::Result<u64> {
        cut::heal(self.host(at)?)
    }

    /// The state of a node's process, as the kernel reports it: R, S, D, T, Z.
    ///
    /// # Errors
    /// If the process is gone.
    pub fn state(&mut self, at: usize) -> anyhow::Result<char> {
        process_state(self.cluster.node_mut(at)?.server.child()?.id())
    }

    /// Waits for a new leader: another node than `before`, or a later term.
    ///
    /// # Errors
    /// If there is none in time.
    pub fn until_leader_after(&self, before: Leader) -> anyhow::Result<Leader> {
        self.cluster.until("a leader of a later term", |cluster| {
            Ok(cluster.leader_now().filter(|leader| leader.term > before.term && leader.at != before.at))
        })
    }

    /// Makes a node other than `at` the leader.
    ///
    /// # Errors
    /// If that fails.
    pub fn lead_elsewhere(&self, at: usize) -> anyhow::Result<()> {
        if self.cluster.leader()?.at == at {
            let moved = self.cluster.rail(at, &["cluster", "transfer-leader"])?;
            ensure!(moved.status.success(), "{}", String::from_utf8_lossy(&moved.stderr));
            self.cluster
                .until("another leader", |cluster| Ok(cluster.leader_now().filter(|leader| leader.at != at)))?;
        }
        Ok(())
    }

    /// Copies files from disks that disappear with this process, so that the outer process can keep them.
    ///
    /// # Errors
    /// If they cannot be copied.
    pub fn rescue(&mut self) -> anyhow::Result<()> {
        // This fails if a node has ended already, which is fine.
        let _ = self.cluster.kill_all();
        for volume in &self.volumes {
            if volume.disk() != Disk::Plain {
                volume.clear()?;
                let to = volume.dir().with_extension("saved");
                ticketrail_cluster_tests::faults::copy_dir(volume.dir(), &to)?;
            }
        }
        Ok(())
    }
}

/// The state of a process: R, S, D, T, Z.
///
/// # Errors
/// If the process is gone.
pub fn process_state(pid: u32) -> anyhow::Result<char> {
    let stat =
        std::fs::read_to_string(format!("/proc/{pid}/stat")).with_context(|| format!("look at process {pid}"))?;
    let state = stat.rsplit_once(')').and_then(|(_, rest)| rest.trim_start().chars().next());
    state.with_context(|| format!("expected a state in {stat:?}"))
}
