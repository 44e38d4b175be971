//! `docs/how-to/http-api.md`, as its reader runs it.

use std::process::Command;

use crate::server::Server;

#[test]
#[ignore = "needs curl"]
fn the_page_about_curl_works_as_it_is_written() {
    let page = std::fs::read_to_string("../../docs/how-to/http-api.md").expect("the page");
    let script = page.split("```sh\n").nth(1).and_then(|rest| rest.split("```").next()).expect("a script");
    let server = Server::start(&[]);
    // It stops at the first call that fails, and each answer is on a line of its own.
    let script = script
        .replace("localhost:8080", &server.http())
        .replace("curl ", "curl --silent --show-error --fail-with-body ");
    let ran = Command::new("sh").args(["-e", "-c", &script]).current_dir(server.dir.path()).output().expect("a shell");
    let told = String::from_utf8_lossy(&ran.stdout);
    assert!(ran.status.success(), "{told}{}", String::from_utf8_lossy(&ran.stderr));
    let answers: Vec<&str> = told.lines().collect();
    assert!(answers.iter().any(|answer| answer.contains(r#""acked":{}"#)), "{told}");
    assert!(answers.last().is_some_and(|saga| saga.contains("SAGA_PHASE_RUNNING")), "{told}");
}
