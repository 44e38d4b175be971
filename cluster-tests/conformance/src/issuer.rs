//! An identity provider for one case: it signs tokens, and serves its keys unless it is told to fail.

use std::fs;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::anyhow;
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use serde_json::json;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

use crate::judge::{Judge, Nodes};
use crate::stage::Stage;
use crate::wait::until;

/// A lifetime, in seconds, that outlasts any case.
pub(crate) const HOUR: i64 = 3_600;

/// What a request for the keys gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Keys {
    /// The key with this number, and no other.
    Only(u8),
    Down,
    Hanging,
}

pub(crate) struct Issuer<'a> {
    stage: &'a Stage<'a>,
    url: String,
    keys: watch::Sender<Keys>,
    server: JoinHandle<()>,
}

impl<'a> Issuer<'a> {
    /// Starts with key 1, and waits until its tokens can read `queue` at each node.
    pub(crate) fn start(stage: &'a Stage<'a>, queue: &str) -> anyhow::Result<Self> {
        let (world, name) = (stage.world, &stage.judge.namespace);
        let listener = world.runtime.block_on(TcpListener::bind("127.0.0.1:0"))?;
        let url = format!("http://{}/{name}", listener.local_addr()?);
        let (keys, served) = watch::channel(Keys::Only(1));
        let server = world.runtime.spawn(async move {
            let mut answers = JoinSet::new();
            while let Ok((connection, _)) = listener.accept().await {
                answers.spawn(answer(connection, served.clone()));
            }
        });
        let rules = format!(
            "[issuers.{name}]\nurl = {url:?}\nkeys_url = {url:?}\naudiences = [\"ticketrail\"]\n\
             [identities.{name}]\nclaims = [{{ issuer = {name:?}, sub = \"kitchen\" }}]\n\
             allow = [{{ verbs = [\"view\", \"send\", \"receive\"], namespace = \"*\" }}]\n"
        );
        let issuer = Self { stage, url, keys, server };
        world.set_rules(name, rules)?;
        let (ca, token) = (fs::read(world.ca_file())?, issuer.token(1, HOUR)?);
        for node in world.nodes.chunks(1) {
            let nodes = Nodes::encrypted(&world.runtime, node, &ca, &token)?;
            until("a node that trusts the issuer", || Judge { nodes: &nodes, namespace: name.clone() }.stats(queue))?;
        }
        Ok(issuer)
    }

    pub(crate) fn serve(&self, keys: Keys) {
        self.keys.send_replace(keys);
    }

    /// A token that is signed with the key `number`, and lasts for at most `seconds`.
    #[expect(clippy::disallowed_methods, reason = "a token expires by the wall clock")]
    pub(crate) fn token(&self, number: u8, seconds: i64) -> anyhow::Result<String> {
        let expiry = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs().saturating_add_signed(seconds);
        let header = json!({"alg": "EdDSA", "kid": number.to_string()});
        let claims = json!({"iss": self.url, "aud": "ticketrail", "sub": "kitchen", "exp": expiry});
        let signed = [header, claims].map(|part| BASE64.encode(part.to_string())).join(".");
        Ok(format!("{signed}.{}", BASE64.encode(key(number)?.sign(signed.as_bytes()))))
    }
}

impl Drop for Issuer<'_> {
    fn drop(&mut self) {
        // Another case may get the port. An error would show there.
        let _ = self.stage.world.set_rules(&self.stage.judge.namespace, String::new());
        self.server.abort();
    }
}

fn key(number: u8) -> anyhow::Result<Ed25519KeyPair> {
    Ed25519KeyPair::from_seed_unchecked(&[number; 32]).map_err(|error| anyhow!("{error}"))
}

async fn answer(mut connection: TcpStream, mut keys: watch::Receiver<Keys>) -> anyhow::Result<()> {
    let mut request = BufReader::new(&mut connection).lines();
    while request.next_line().await?.is_some_and(|line| !line.is_empty()) {}
    let (status, body) = match *keys.wait_for(|keys| *keys != Keys::Hanging).await? {
        Keys::Only(number) => {
            let public = BASE64.encode(key(number)?.public_key());
            ("200 OK", json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": number.to_string(), "x": public}]}))
        }
        Keys::Down | Keys::Hanging => ("503 Service Unavailable", json!({})),
    };
    let answer = format!("HTTP/1.1 {status}\r\ncontent-type: application/json\r\nconnection: close\r\n\r\n{body}");
    Ok(connection.write_all(answer.as_bytes()).await?)
}
