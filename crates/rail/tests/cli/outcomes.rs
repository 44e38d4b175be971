//! `rail msg get --wait`.

use crate::server::Server;
use crate::token;

#[test]
fn a_get_that_waits_shows_the_outcome_or_says_why_there_is_none() {
    let server = Server::start(&[]);
    server.rail(&["queue", "create", "quotes", "--outcome-retention", "1h"]).ends(0);
    for (queue, id) in [("quotes", "good"), ("quotes", "bad"), ("plain", "good")] {
        server.rail(&["msg", "send", queue, "tea", "--dedup", id]).ends(0);
    }
    let get =
        |queue, id, wait| server.rail(&["msg", "get", "--queue", queue, "--dedup", id, "--wait", wait, "-o", "json"]);
    get("quotes", "good", "50ms").ends(8).says("no worker has acked it");
    let token_of_good = token(&server, "quotes");
    let ack = server
        .command(env!("CARGO_BIN_EXE_rail"))
        .args(["msg", "ack", &token_of_good])
        .stdout(std::process::Stdio::null())
        .spawn();
    let mut ack = ack.expect("a process");
    let outcome = get("quotes", "good", "1m");
    assert!(ack.wait().expect("its end").success());
    assert_eq!(outcome.ends(0).json()["receive_count"], 1);

    server.rail(&["msg", "nack", &token(&server, "quotes"), "--permanent", "--code", "NO"]).ends(0);
    get("quotes", "bad", "1m").ends(1).says("it is a dead letter");
    get("plain", "good", "1m").ends(2).says("outcome_retention");
    server.rail(&["msg", "get", "--dedup", "good", "--wait", "1s"]).ends(2).says("add --queue");
}
