//! The probes that these tests start never run: those tests do not yield, and give the results themselves.

use super::*;

fn routes(addresses: &[&str]) -> Arc<Routes> {
    let addresses: Vec<_> = addresses.iter().map(|address| (*address).to_owned()).collect();
    Arc::new(Routes::to(&addresses, Security::default(), HintOptions::default()).expect("addresses"))
}

fn hint(address: &str, cluster: &str) -> MetadataMap {
    let mut metadata = MetadataMap::new();
    metadata.insert(metadata::LEADER, address.parse().expect("a value"));
    if !cluster.is_empty() {
        metadata.insert(metadata::CLUSTER, cluster.parse().expect("a value"));
    }
    metadata
}

fn not_leader() -> Ended {
    Ended::Refused(Refusal {
        code: tonic::Code::Unavailable,
        reason: Reason::NotLeader,
        text: String::new(),
        metadata: BTreeMap::new(),
        retry_after: None,
    })
}

fn current(routes: &Routes) -> String {
    routes.route().address.to_string()
}

fn probing(routes: &Routes) -> Vec<String> {
    routes.lock().probing.iter().map(ToString::to_string).collect()
}

/// The current route answers with a hint.
fn name_leader(routes: &Arc<Routes>, address: &str, cluster: &str) {
    routes.answered(&routes.route(), &hint(address, cluster));
}

/// The probe of `address` ends, and has found `cluster` there.
fn pass(routes: &Routes, address: &str, cluster: &str) {
    assert!(probing(routes).iter().any(|probed| probed == address), "expected a probe of {address}");
    routes.finish_probe(&address.into(), cluster, Probed::Same(routes.route().channel));
}

/// The connection of the current route is refused.
fn refuse(routes: &Arc<Routes>) {
    routes.failed(&routes.route(), &Ended::NotSent("refused".to_owned()), &MetadataMap::new());
}

#[tokio::test]
async fn a_failed_address_gives_way_to_the_next_in_turn() {
    let routes = routes(&["a:1", "http://b:2/", "c:3"]);
    let mut seen = vec![current(&routes)];
    for _ in 0..3 {
        refuse(&routes);
        seen.push(current(&routes));
    }
    assert_eq!(seen, ["http://a:1", "http://b:2", "http://c:3", "http://a:1"]);
    // A failure on an old route changes nothing, because another call has already moved on.
    let before = routes.route();
    routes.failed(&before, &Ended::Unknown("reset".to_owned()), &MetadataMap::new());
    let moved = current(&routes);
    routes.failed(&before, &Ended::Unknown("reset".to_owned()), &MetadataMap::new());
    assert_eq!(current(&routes), moved);
}

#[tokio::test]
async fn the_leader_is_followed_unless_it_cannot_be_reached() {
    let routes = routes(&["a:1", "b:2"]);
    name_leader(&routes, "not an address", "c1");
    assert!(probing(&routes).is_empty());
    name_leader(&routes, "d:4", "c1");
    assert_eq!(current(&routes), "http://a:1", "until the probe has passed");
    pass(&routes, "http://d:4", "c1");
    assert_eq!(current(&routes), "http://d:4");

    refuse(&routes);
    name_leader(&routes, "d:4", "c1");
    assert_eq!((current(&routes).as_str(), probing(&routes)), ("http://b:2", vec!["http://d:4".to_owned()]));
    routes.finish_probe(&"http://d:4".into(), "c1", Probed::Nothing);
    name_leader(&routes, "d:4", "c1");
    assert!(probing(&routes).is_empty(), "it was not reached a moment ago");

    routes.failed(&routes.route(), &not_leader(), &hint("e:5", "c1"));
    pass(&routes, "http://e:5", "c1");
    assert_eq!(current(&routes), "http://e:5");
    routes.failed(&routes.route(), &not_leader(), &MetadataMap::new());
    assert_eq!(current(&routes), "http://b:2", "without a hint the next one is asked");
}

#[tokio::test]
async fn a_hint_needs_an_id_and_a_configured_address_needs_no_probe() {
    let routes = routes(&["a:1", "b:2"]);
    name_leader(&routes, "d:4", "");
    name_leader(&routes, "b:2", "");
    assert_eq!((current(&routes).as_str(), probing(&routes).len()), ("http://a:1", 0));
    name_leader(&routes, "b:2", "ours");
    assert_eq!((current(&routes).as_str(), probing(&routes).len()), ("http://b:2", 0));
    refuse(&routes);
    name_leader(&routes, "b:2", "ours");
    assert_eq!(current(&routes), "http://a:1", "it was not reached a moment ago");
}

#[tokio::test]
async fn only_a_configured_address_says_which_cluster_is_meant() {
    let routes = routes(&["a:1"]);
    let configured = routes.route();
    name_leader(&routes, "d:4", "old");
    pass(&routes, "http://d:4", "old");
    let hinted = routes.route();
    name_leader(&routes, "e:5", "other");
    assert!(probing(&routes).is_empty());
    name_leader(&routes, "e:5", "old");

    routes.answered(&configured, &hint("d:4", "restored"));
    assert_eq!(current(&routes), "http://a:1");
    // A probe and a reply that were on their way lead nowhere.
    pass(&routes, "http://e:5", "old");
    routes.answered(&hinted, &hint("e:5", "old"));
    assert_eq!((current(&routes).as_str(), probing(&routes).len()), ("http://a:1", 1));
    pass(&routes, "http://d:4", "restored");
    assert_eq!(current(&routes), "http://d:4");
    routes.failed(&hinted, &Ended::Unknown("reset".to_owned()), &MetadataMap::new());
    assert_eq!(current(&routes), "http://d:4", "it was the old connection that failed");
}

#[tokio::test]
async fn the_leader_is_probed_again_if_no_configured_address_is_left_to_name_it() {
    let routes = routes(&["a:1"]);
    name_leader(&routes, "d:4", "c1");
    pass(&routes, "http://d:4", "c1");
    refuse(&routes);
    assert!(probing(&routes).is_empty(), "the configured address comes first");
    refuse(&routes);
    pass(&routes, "http://d:4", "c1");
    assert_eq!(current(&routes), "http://d:4");
}

#[tokio::test]
async fn a_client_that_trusts_the_authorities_of_the_system_follows_the_leader_with_tls() {
    let routes = routes(&["https://a:1"]);
    name_leader(&routes, "http://d:4", "c1");
    name_leader(&routes, "d:4", "c1");
    assert_eq!(probing(&routes), ["https://d:4"]);
}

#[tokio::test]
async fn one_address_is_kept_and_learned_ones_are_bounded() {
    let routes = routes(&["a:1"]);
    refuse(&routes);
    assert_eq!(current(&routes), "http://a:1");
    for port in 10..100 {
        name_leader(&routes, &format!("d:{port}"), "c1");
        pass(&routes, &format!("http://d:{port}"), "c1");
        assert!(routes.lock().known.len() <= 1 + LEARNED);
    }
    for port in 100..200 {
        name_leader(&routes, &format!("d:{port}"), "c1");
    }
    assert_eq!(probing(&routes).len(), LEARNED);
    refuse(&routes);
    assert_eq!(current(&routes), "http://a:1");
}

#[tokio::test]
async fn a_client_that_no_node_has_answered_asks_for_the_leader_sooner() {
    let silent = [(); 2].map(|()| std::net::TcpListener::bind("127.0.0.1:0").expect("a port"));
    let [first, second] = silent.each_ref().map(|node| node.local_addr().expect("an address").to_string());
    let routes = routes(&[&first, &second]);
    let route = routes.route();
    tokio::time::timeout(PATIENCE / 2, routes.left(&route, Some(route.since))).await.expect_err("no other leader");
    assert!(routes.lock().asked.is_some());
    routes.answered(&route, &MetadataMap::new());
    assert_eq!(routes.lock().patience, PATIENCE);
}
