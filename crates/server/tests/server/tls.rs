//! Encrypted connections, and clients that prove who they are with a certificate.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use ticketrail_certificates::{authority, certificate};
use ticketrail_client::{Client, ClientBuilder, Error, Reason};
use ticketrail_server::Config;
use tokio::sync::oneshot;

use crate::harness::*;

fn read(dir: &Path, name: &str) -> Vec<u8> {
    std::fs::read(dir.join(name)).expect("a file")
}

/// A client that trusts `authority`.
fn trusting(server: &Server, authority: &str) -> ClientBuilder {
    let port = server.address.rsplit_once(':').expect("a port").1;
    let builder = Client::builder().address(format!("localhost:{port}")).timeout(Duration::from_secs(10));
    builder.tls_authority(read(server.dir.path(), authority))
}

fn showing(server: &Server, name: &str) -> Client {
    let [certificate, key] = ["pem", "key"].map(|kind| read(server.dir.path(), &format!("{name}.{kind}")));
    trusting(server, "ours.pem").tls_identity(certificate, key).connect().expect("a client")
}

#[tokio::test]
#[ignore = "needs openssl"]
async fn clients_are_encrypted_and_known_by_their_certificates() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path();
    authority(path, "ours");
    authority(path, "theirs");
    certificate(path, "ours", "server", "DNS:localhost");
    certificate(path, "ours", "kitchen", "URI:spiffe://shop/kitchen");
    certificate(path, "theirs", "thief", "URI:spiffe://shop/kitchen");
    let access = "[identities.kitchen]\ncertificates = [\"spiffe://shop/kitchen\"]\nallow = [{ verbs = [\"send\"] }]\n";
    std::fs::write(path.join("access.toml"), access).expect("a file");
    let config = Config {
        tls_cert_file: path.join("server.pem"),
        tls_key_file: path.join("server.key"),
        tls_client_ca_file: path.join("ours.pem"),
        access_file: path.join("access.toml"),
        ..config(path)
    };
    let server = Server::start_in(dir, config).await;
    let kitchen = showing(&server, "kitchen");
    kitchen.queue("orders").send("espresso").await.expect("known by its certificate");
    assert_eq!(
        kitchen.queue("orders").receive().await.expect_err("not allowed").reason(),
        Some(&Reason::PermissionDenied)
    );

    let nameless = trusting(&server, "ours.pem").connect().expect("a client");
    let refused = nameless.queue("orders").send("x").await.expect_err("no certificate, no token");
    assert_eq!(refused.reason(), Some(&Reason::Unauthenticated), "{refused}");
    let short = |builder: ClientBuilder| builder.timeout(Duration::from_millis(300)).connect().expect("a client");
    let strangers = [
        ("an authority that the server does not know", {
            let [pem, key] = ["thief.pem", "thief.key"].map(|name| read(server.dir.path(), name));
            short(trusting(&server, "ours.pem").tls_identity(pem, key))
        }),
        ("a server that the client does not trust", short(trusting(&server, "theirs.pem"))),
        ("no encryption", short(Client::builder().address(&server.address))),
    ];
    for (why, stranger) in strangers {
        let error = stranger.queue("orders").send("x").await.expect_err(why);
        assert!(matches!(error, Error::Unavailable { .. } | Error::Unknown { .. }), "{why}: {error}");
    }
    server.stop().await;
}

#[tokio::test]
#[ignore = "needs openssl"]
async fn a_renewed_certificate_counts_without_a_restart() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path();
    authority(path, "old");
    authority(path, "new");
    certificate(path, "old", "server", "DNS:localhost");
    let config =
        Config { tls_cert_file: path.join("server.pem"), tls_key_file: path.join("server.key"), ..config(path) };
    let server = Server::start_in(dir, config).await;
    let open = trusting(&server, "old.pem").connect().expect("a client");
    open.queue("orders").send("first").await.expect("trusted");
    certificate(server.dir.path(), "new", "server", "DNS:localhost");
    until_async("the new certificate is shown", async || {
        let client = trusting(&server, "new.pem").timeout(Duration::from_millis(500)).connect().expect("a client");
        client.queue("orders").send("second").await.is_ok()
    })
    .await;
    open.queue("orders").send("third").await.expect("an open connection goes on");
    server.stop().await;
}

#[tokio::test]
#[ignore = "needs openssl"]
async fn a_server_that_waits_for_its_cluster_says_so_encrypted() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path();
    authority(path, "ours");
    certificate(path, "ours", "server", "DNS:localhost");
    let [listen, peer_listen, missing] = ticketrail_demo::child::free_ports().expect("free ports");
    let config = Config {
        tls_cert_file: path.join("server.pem"),
        tls_key_file: path.join("server.key"),
        listen,
        peer_listen,
        name: "b".to_owned(),
        peers: format!("a={missing},b={peer_listen}").parse().expect("a list"),
        ..config(path)
    };
    let (stop, stopped) = oneshot::channel::<()>();
    let server = tokio::spawn(ticketrail_server::run(config, async {
        let _ = stopped.await;
    }));
    let client = Client::builder().address(format!("localhost:{}", listen.port())).timeout(Duration::from_secs(1));
    let client = client.tls_authority(read(path, "ours.pem")).connect().expect("a client");
    until_async("an answer", async || {
        let refused = client.queue("orders").send("x").await.expect_err("there is no cluster");
        refused.reason() == Some(&Reason::NotInitialized)
    })
    .await;
    stop.send(()).expect("a running server");
    server.await.expect("no panic").expect("an orderly stop");
}

/// What `curl` prints: the body, then the status and the address that it was sent to.
async fn curl(server: &Server, arguments: &str) -> String {
    let mut command = Command::new("curl");
    command
        .args(["--silent", "--show-error", "--max-time", "10", "--cacert", "ours.pem"])
        .current_dir(server.dir.path());
    command.args(["--write-out", " %{http_code} %{redirect_url}"]).args(arguments.split_whitespace());
    let done =
        tokio::task::spawn_blocking(move || command.output()).await.expect("no panic").expect("curl is installed");
    assert!(done.status.success(), "{arguments}: {}", String::from_utf8_lossy(&done.stderr));
    String::from_utf8(done.stdout).expect("text")
}

#[tokio::test]
#[ignore = "needs openssl"]
async fn the_http_port_is_encrypted_but_for_probes_and_metrics() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path();
    authority(path, "ours");
    certificate(path, "ours", "server", "DNS:localhost");
    let config = Config {
        tls_cert_file: path.join("server.pem"),
        tls_key_file: path.join("server.key"),
        console: true,
        ..config(path)
    };
    let server = Server::start_in(dir, config).await;
    let http = server.http();
    let port = http.rsplit_once(':').expect("a port").1;
    let call = format!("localhost:{port}/ticketrail.v1.QueueService/Peek --json {{\"queue\":\"orders\"}}");
    assert!(curl(&server, &format!("https://{call}")).await.contains(" 404 "), "a call: there is no such queue");
    let page = curl(&server, &format!("https://localhost:{port}/")).await;
    assert!(page.contains("<html") && page.ends_with(" 200 "), "the console: {page}");
    for probe in ["livez", "readyz", "metrics"] {
        for scheme in ["http", "https"] {
            let answer = curl(&server, &format!("{scheme}://localhost:{port}/{probe}")).await;
            assert!(answer.ends_with(" 200 "), "{scheme} {probe}: {answer}");
        }
    }

    let refused = curl(&server, &format!("http://{call}")).await;
    assert!(refused.contains("expected https://") && refused.ends_with(" 403 "), "{refused}");
    let sent_on = curl(&server, &format!("http://localhost:{port}/queues?namespace=shop")).await;
    assert_eq!(sent_on, format!(" 307 https://localhost:{port}/queues?namespace=shop"));
    let with_token = curl(&server, &format!("http://localhost:{port}/queues --oauth2-bearer secret")).await;
    assert!(with_token.ends_with(" 403 "), "{with_token}");
    server.stop().await;
}
