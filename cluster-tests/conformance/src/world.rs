//! What all cases of a run share: three nodes with TLS and tokens, and a PostgreSQL server.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use tempfile::TempDir;
use ticketrail_cluster_tests::cluster::Cluster;
use ticketrail_postgres::Database;
use tokio::runtime::Runtime;
use tokio_rustls::rustls::crypto::aws_lc_rs;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::judge::Nodes;
use crate::nemesis::Nemesis;

/// The token of the SDKs. It may not configure or operate anything.
pub(crate) const SDK_TOKEN: &str = "the-token-of-the-sdks-in-this-test";
pub(crate) const JUDGE_TOKEN: &str = "the-token-of-the-judge-in-this-test";
/// The SDKs have the first four.
const VERBS: [&str; 7] = ["view", "read", "send", "receive", "operate", "configure", "admin"];
/// The name in the client certificate, which stands for the SDKs' token.
const CLIENT_NAME: &str = "spiffe://shop/kitchen";

/// The lease where a case waits for one to end. A worker has two thirds of it to extend it.
const LEASE: Duration = Duration::from_secs(3);
/// The same while leaders are killed: two thirds of it must outlast an election.
const LEASE_WITH_KILLS: Duration = Duration::from_secs(8);

/// What handlers change. The key of `line` is checked only at a commit.
const TABLES: &str = "CREATE TABLE effects (key text); CREATE TABLE item (id int PRIMARY KEY); \
                      CREATE TABLE line (item int REFERENCES item DEFERRABLE INITIALLY DEFERRED)";

pub(crate) struct World {
    /// The nodes' own addresses, `host:port`.
    pub(crate) nodes: Vec<String>,
    /// Their flags for TLS and access control.
    pub(crate) flags: Vec<String>,
    /// The judges' connections to them.
    pub(crate) direct: Nodes,
    pub(crate) nemesis: Nemesis,
    pub(crate) lease: Duration,
    pub(crate) acceptor: TlsAcceptor,
    pub(crate) connector: TlsConnector,
    pub(crate) postgres: Database,
    pub(crate) postgres_port: u16,
    pub(crate) runtime: Arc<Runtime>,
    pub(crate) dir: TempDir,
    /// How long an identity provider fails at least.
    pub(crate) provider_outage: Duration,
    /// What each case has added to the access file.
    rules: Mutex<BTreeMap<String, String>>,
}

impl World {
    /// Starts everything, for `sdks` SDKs.
    pub(crate) fn start(sdks: usize, kill_leaders: bool) -> anyhow::Result<Self> {
        let (dir, runtime) = (tempfile::tempdir()?, Arc::new(Runtime::new()?));
        ticketrail_certificates::authority(dir.path(), "ca");
        ticketrail_certificates::certificate(dir.path(), "ca", "node", "DNS:localhost,IP:127.0.0.1,IP:::1");
        ticketrail_certificates::certificate(dir.path(), "ca", "client", &format!("URI:{CLIENT_NAME}"));
        ticketrail_certificates::authority(dir.path(), "other-ca");
        ticketrail_certificates::certificate(dir.path(), "other-ca", "stranger", &format!("URI:{CLIENT_NAME}"));
        fs::write(dir.path().join("access.toml"), access(&BTreeMap::new()))?;
        let [cert, key, ca, access] =
            ["node.pem", "node.key", "ca.pem", "access.toml"].map(|file| dir.path().join(file).display().to_string());
        let tls_flags = ["--tls-cert-file", &cert, "--tls-key-file", &key, "--tls-client-ca-file", &ca];
        let flags = [&tls_flags[..], &["--access-file", &access]].concat();
        let mut cluster = Cluster::start(&flags)?;
        cluster.allow_slow_metrics();
        let flags = flags.into_iter().map(str::to_owned).collect();
        let nodes: Vec<_> = cluster.addresses().iter().map(|url| url.replace("http://", "")).collect();
        let direct = Nodes::encrypted(&runtime, &nodes, &fs::read(ca)?, JUDGE_TOKEN)?;
        let (acceptor, connector) = tls(dir.path())?;
        let (postgres, postgres_port) = runtime.block_on(async {
            let mut postgres = Database::start().await;
            let admitted = "local all all trust\nhost all all 127.0.0.1/32 trust\n";
            let port = postgres.listen(admitted, &["max_connections=400", "fsync=off"]).await;
            postgres.connect().await.batch_execute(TABLES).await.map(|()| (postgres, port))
        })?;
        let nemesis = Nemesis::start(cluster, sdks, kill_leaders);
        let lease = if kill_leaders { LEASE_WITH_KILLS } else { LEASE };
        Ok(Self {
            nodes,
            flags,
            direct,
            nemesis,
            lease,
            acceptor,
            connector,
            postgres,
            postgres_port,
            runtime,
            dir,
            provider_outage: Duration::ZERO,
            rules: Mutex::default(),
        })
    }

    /// A judge's connection to a node of another cluster, which was started with the same flags.
    pub(crate) fn connect(&self, node: &str) -> anyhow::Result<Nodes> {
        Nodes::encrypted(&self.runtime, &[node.to_owned()], &fs::read(self.ca_file())?, JUDGE_TOKEN)
    }

    /// Makes `token` the only one of the identity `name`. The nodes notice that a little later.
    pub(crate) fn set_token(&self, name: &str, token: &str) -> anyhow::Result<()> {
        self.set_rules(name, identity(name, token, &VERBS[..4]))
    }

    /// Replaces the part `name` of the access file.
    pub(crate) fn set_rules(&self, name: &str, text: String) -> anyhow::Result<()> {
        let (mut rules, next) = (self.rules.lock(), self.dir.path().join("access.next"));
        rules.insert(name.to_owned(), text);
        fs::write(&next, access(&rules))?;
        Ok(fs::rename(next, self.dir.path().join("access.toml"))?)
    }

    pub(crate) fn ca_file(&self) -> PathBuf {
        self.dir.path().join("ca.pem")
    }
}

fn identity(name: &str, token: &str, verbs: &[&str]) -> String {
    let hash = Sha256::digest(token).iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat();
    format!("[identities.{name}]\ntokens = [\"sha256:{hash}\"]\nallow = [{{ verbs = {verbs:?}, namespace = \"*\" }}]\n")
}

fn access(rules: &BTreeMap<String, String>) -> String {
    // The nemesis finds the leader by its metrics.
    "open_metrics = true\n".to_owned()
        + &identity("sdk", SDK_TOKEN, &VERBS[..4])
        + &format!("certificates = [{CLIENT_NAME:?}]\n")
        + &rules.values().map(String::as_str).collect::<String>()
        + &identity("judge", JUDGE_TOKEN, &VERBS)
}

/// The two sides of a proxy. It shows the nodes' certificate.
fn tls(dir: &Path) -> anyhow::Result<(TlsAcceptor, TlsConnector)> {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let chain = vec![CertificateDer::from_pem_file(dir.join("node.pem"))?];
    let server = ServerConfig::builder_with_provider(Arc::clone(&provider)).with_safe_default_protocol_versions()?;
    let mut server =
        server.with_no_client_auth().with_single_cert(chain, PrivateKeyDer::from_pem_file(dir.join("node.key"))?)?;
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(dir.join("ca.pem"))?)?;
    let client = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    let mut client = client.with_root_certificates(roots).with_no_client_auth();
    server.alpn_protocols = vec![b"h2".to_vec()];
    client.alpn_protocols = vec![b"h2".to_vec()];
    Ok((Arc::new(server).into(), Arc::new(client).into()))
}
