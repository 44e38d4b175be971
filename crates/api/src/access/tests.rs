use std::time::Duration;

use ticketrail_core::command::{
    Commit, CreateQueue, DependencyNames, Enqueue, Fence, PutSchedule, QueueSettings, Receive, ReleaseSingleton,
    SagaChange, SagaVerb, ScheduleRef, ScheduleSettings, ScheduleTarget, ScheduledMessage, Settle, SingletonRef,
    StartRedrive, Target, Tick, UpdateQueue,
};
use ticketrail_core::query::SagaFilter;
use tonic::Code;

use super::*;

fn rules(allow: serde_json::Value) -> Rules {
    rules_with(allow, serde_json::json!({}))
}

fn rules_with(allow: serde_json::Value, quotas: serde_json::Value) -> Rules {
    let hash = base16ct::lower::encode_string(&Sha256::digest("secret-of-shop"));
    let identity = serde_json::json!({
        "tokens": [format!("sha256:{hash}")],
        "certificates": ["checkout.shop.svc"],
        "allow": allow,
        "quotas": quotas,
    });
    serde_json::from_value(serde_json::json!({"identities": {"shop": identity}})).expect("valid rules")
}

fn access(allow: serde_json::Value) -> (watch::Sender<Arc<Rules>>, Access) {
    let (newest, told) = watch::channel(Arc::new(rules(allow)));
    (newest, Access::new(told))
}

fn headers(authorization: &str) -> HeaderMap {
    HeaderMap::from_iter([(header::AUTHORIZATION, authorization.parse().expect("a header"))])
}

/// A client that may do what `allow` says.
fn client(allow: serde_json::Value) -> Authenticated {
    let (_, access) = access(allow);
    access.client(&headers("Bearer secret-of-shop"), None).expect("known").0
}

/// A client that may do everything, with quotas.
fn client_with(quotas: serde_json::Value) -> Authenticated {
    let all = serde_json::json!([{"verbs": ["send", "receive", "configure"]}]);
    let access = Access::new(watch::channel(Arc::new(rules_with(all, quotas))).1);
    access.client(&headers("Bearer secret-of-shop"), None).expect("known").0
}

fn queue(name: &str) -> QueueRef {
    QueueRef { namespace: "default".into(), name: name.into() }
}

fn commit(queues: &[&str]) -> Commit {
    let enqueue = (0..).zip(queues).map(|(queue, _)| Enqueue { queue, ..Default::default() }).collect();
    Commit { queues: queues.iter().map(|name| queue(name)).collect(), enqueue, ..Default::default() }
}

#[test]
fn a_caller_is_known_by_its_token_or_its_certificate() {
    let (_newest, access) = access(serde_json::json!([]));
    let name =
        |client: Result<(Authenticated, Arc<Identity>), Refusal>| client.map(|(_, identity)| identity.name.clone());
    for sent in ["Bearer secret-of-shop", "bearer  secret-of-shop ", "secret-of-shop"] {
        assert_eq!(name(access.client(&headers(sent), None)).as_deref(), Ok("shop"), "{sent}");
    }
    let certificate = |name: &str| CertificateNames([name.to_owned()].into());
    assert_eq!(name(access.client(&HeaderMap::new(), Some(&certificate("checkout.shop.svc")))).as_deref(), Ok("shop"));
    let strangers = [
        access.client(&HeaderMap::new(), None),
        access.client(&headers("Bearer another"), None),
        // The token counts. A certificate does not help a caller whose token was taken back.
        access.client(&headers("Bearer another"), Some(&certificate("checkout.shop.svc"))),
        access.client(&HeaderMap::new(), Some(&certificate("Checkout.shop.svc"))),
        access.client(&HeaderMap::new(), Some(&certificate("shop.svc"))),
    ];
    for stranger in strangers {
        let refusal = stranger.expect_err("unknown");
        assert_eq!((refusal.code, refusal.reason), (Code::Unauthenticated, "UNAUTHENTICATED"));
        assert!(!refusal.message.contains("another"), "{}", refusal.message);
    }
}

#[test]
fn what_is_not_allowed_is_denied() {
    let nothing = client(serde_json::json!([]));
    let denied = nothing.change(&Command::Commit(commit(&["orders"]))).expect_err("nothing is allowed");
    assert!(denied.to_string().contains("may send \"orders\"") && denied.to_string().contains("\"shop\""), "{denied}");
    assert!(nothing.change_members().is_err());
    assert_eq!(nothing.read(&Query::Clock), Ok(()));
}

#[test]
fn names_are_exact_or_begin_as_said() {
    let shop =
        client(serde_json::json!([{"verbs": ["send"], "names": "orders*"}, {"verbs": ["send"], "names": "mail"}]));
    let may = |name: &str| shop.change(&Command::Commit(commit(&[name]))).is_ok();
    assert!(may("orders") && may("orders/eu") && may("mail"));
    assert!(!may("order") && !may("mail2") && !may("stock"));
    let elsewhere = QueueRef { namespace: "bank".into(), name: "orders".into() };
    assert!(shop.change(&Command::Commit(Commit { queues: vec![elsewhere], ..Default::default() })).is_err());
}

#[test]
fn each_part_of_a_commit_needs_its_own_permission() {
    let shop = client(serde_json::json!([{"verbs": ["send"], "names": "orders"}]));
    let may = |commit: Commit| shop.change(&Command::Commit(commit)).is_ok();
    assert!(may(commit(&["orders"])));
    // An ack needs only its token, but what is enqueued with it goes to a queue of others.
    let settle = vec![Settle::default()];
    assert!(may(Commit { settle: settle.clone(), ..Default::default() }));
    assert!(!may(Commit { settle, ..commit(&["orders", "payments"]) }));
    let mut stray = commit(&["orders"]);
    stray.enqueue[0].dead_letter_queue = "payments".into();
    assert!(!may(stray));
    let cancel = |name| Commit {
        cancel: vec![Target { id: None, queue: Some(queue(name)), dedup_id: "o-1".into() }],
        ..Default::default()
    };
    assert!(may(cancel("orders")) && !may(cancel("payments")));
    let saga = ticketrail_core::command::SagaKey {
        namespace: "default".into(),
        definition: "checkout".into(),
        id: "o-1".into(),
        shadow: false,
    };
    let start = SagaChange { saga: Some(saga), verb: Some(SagaVerb::Start(Default::default())) };
    assert!(!may(Commit { saga: vec![start], ..Default::default() }));
    // With a fence, a commit can change the note of a singleton.
    let singleton = SingletonRef { namespace: "default".into(), name: "relay".into() };
    let fences = vec![Fence { singleton, epoch: 3, note: Some("x".into()) }];
    assert!(!may(Commit { fences, ..commit(&["orders"]) }));
}

#[test]
fn settings_cannot_lead_messages_to_queues_of_others() {
    let shop = client(serde_json::json!([{"verbs": ["view", "send", "configure", "operate"], "names": "shop-*"}]));
    let create = |dead: &str| {
        let settings = QueueSettings { dead_letter_queue: Some(dead.into()), ..Default::default() };
        shop.change(&Command::CreateQueue(CreateQueue { queue: Some(queue("shop-a")), settings: Some(settings) }))
            .is_ok()
    };
    assert!(create("shop-dead") && create("") && !create("payments"));
    let depend = |name: &str| {
        let names = DependencyNames { names: vec![name.into()] };
        let settings = QueueSettings { dependencies: Some(names), ..Default::default() };
        shop.change(&Command::UpdateQueue(UpdateQueue { queue: Some(queue("shop-a")), settings: Some(settings) }))
            .is_ok()
    };
    assert!(depend("shop-gateway") && !depend("bank"), "its workers could stop the queues of others");
    let schedule = |dead: &str| {
        let enqueue = Enqueue { dead_letter_queue: dead.into(), ..Default::default() };
        let target = ScheduleTarget::Message(ScheduledMessage { queue: "shop-a".into(), enqueue });
        let settings = ScheduleSettings { target: Some(target), ..Default::default() };
        let name = ScheduleRef { namespace: "default".into(), name: "shop-nightly".into() };
        let put = PutSchedule { schedule: Some(name), settings: Some(settings), ..Default::default() };
        shop.change(&Command::PutSchedule(put)).is_ok()
    };
    assert!(schedule("") && schedule("shop-dead") && !schedule("payments"));
    let redrive = |destination: &str| {
        let start =
            StartRedrive { queue: Some(queue("shop-dead")), destination: destination.into(), ..Default::default() };
        let may_count = shop.read(&Query::CountRedrive { task: Box::new(start.clone()), from: 0 }).is_ok();
        assert_eq!(shop.change(&Command::StartRedrive(start)).is_ok(), may_count);
        may_count
    };
    assert!(redrive("") && redrive("shop-a") && !redrive("payments"));
}

#[test]
fn each_verb_allows_its_own_work() {
    let receive = Command::Receive(Receive { queues: vec![queue("orders")], ..Default::default() });
    let singleton = SingletonRef { namespace: "default".into(), name: "relay".into() };
    let release = |epoch| {
        Command::ReleaseSingleton(ReleaseSingleton { singleton: Some(singleton.clone()), epoch, ..Default::default() })
    };
    let worker = client(serde_json::json!([{"verbs": ["receive"]}]));
    assert!(worker.change(&receive).is_ok() && worker.change(&release(3)).is_ok());
    assert!(worker.change(&release(0)).is_err(), "an operator ends the lease of others");
    assert!(worker.read_message(&queue("orders")).is_err() && worker.change_message(&queue("orders")).is_err());
    let viewer = client(serde_json::json!([{"verbs": ["view"]}]));
    let saga = ticketrail_core::command::SagaKey {
        namespace: "default".into(),
        definition: "checkout".into(),
        id: "o-1".into(),
        shadow: false,
    };
    assert!(viewer.read(&Query::Saga { saga: saga.clone(), with_payloads: false }).is_ok());
    let items =
        |with_payloads| Query::SagaItems { saga: saga.clone(), step: "lines".into(), from: 0, limit: 1, with_payloads };
    assert!(viewer.read(&items(false)).is_ok() && viewer.read(&items(true)).is_err());
    assert!(viewer.read(&Query::Saga { saga, with_payloads: true }).is_err());
    assert!(viewer.change(&receive).is_err());
    let all = |namespace: &str| Query::Sagas {
        filter: SagaFilter { namespace: namespace.into(), ..Default::default() },
        after: Default::default(),
        limit: 1,
    };
    assert!(viewer.read(&all("default")).is_ok() && viewer.read(&all("bank")).is_err());
    let everywhere = client(serde_json::json!([{"verbs": ["view", "admin"], "namespace": "*"}]));
    assert!(everywhere.read(&all("bank")).is_ok());
    assert!(
        everywhere.read(&Query::AllQueues { after: None, limit: 1 }).is_ok() && everywhere.change_members().is_ok()
    );
    assert!(viewer.read(&Query::AllQueues { after: None, limit: 1 }).is_err() && viewer.change_members().is_err());
}

#[test]
fn only_an_operator_cancels_a_saga_by_force() {
    let may = |verb: &str, force| {
        let saga = ticketrail_core::command::SagaKey {
            namespace: "default".into(),
            definition: "checkout".into(),
            id: "o-1".into(),
            shadow: false,
        };
        let cancel = SagaVerb::Cancel(ticketrail_core::command::CancelSaga { reason: "checked".into(), force });
        let commit = Commit { saga: vec![SagaChange { saga: Some(saga), verb: Some(cancel) }], ..Default::default() };
        client(serde_json::json!([{"verbs": [verb]}])).change(&Command::Commit(commit)).is_ok()
    };
    assert!(may("send", false) && !may("send", true) && may("operate", true));
}

#[test]
fn what_only_the_leader_does_is_denied_to_all() {
    let verbs = ["view", "read", "send", "receive", "operate", "configure", "admin"];
    let all = client(serde_json::json!([{"verbs": verbs, "namespace": "*"}]));
    assert!(all.change(&Command::Tick(Tick::default())).is_err());
    assert!(all.read(&Query::Deliver(Vec::new().into())).is_err());
}

#[test]
fn a_token_that_is_taken_back_is_worth_nothing_at_once() {
    let (newest, access) = access(serde_json::json!([{"verbs": ["send"]}]));
    let (client, _) = access.client(&headers("secret-of-shop"), None).expect("known");
    let send = Command::Commit(commit(&["orders"]));
    assert_eq!(client.change(&send), Ok(()));
    newest.send_replace(Arc::default());
    assert!(client.change(&send).is_err());
    assert!(access.client(&headers("secret-of-shop"), None).is_err());
}

#[test]
fn rules_that_mean_nothing_are_refused() {
    let read = |text: &str| serde_json::from_str::<Rules>(text).map(drop).map_err(|error| error.to_string());
    let one = |entry: &str| read(&format!("{{\"identities\": {{\"a\": {entry}}}}}"));
    assert_eq!(one("{}"), Ok(()));
    let cases = [
        (r#"{"tokens": ["secret"]}"#, "rail token"),
        (r#"{"allow": [{"verbs": ["sned"]}]}"#, "sned"),
        (r#"{"allow": [{"verbs": ["send"], "names": "a*b"}]}"#, "a*b"),
        (r#"{"allow": [{"verbs": ["send"], "names": ""}]}"#, "identities.a"),
        (r#"{"allow": [{"verbs": ["send"], "namespace": "shop*"}]}"#, "shop*"),
        (r#"{"allow": [{"verbs": ["send"], "queues": "a"}]}"#, "queues"),
        (r#"{"certificates": ["x", "x"]}"#, "share one"),
        (r#"{"quotas": {"queues": 0}}"#, "expected queues to be a whole number of at least 1, but got 0"),
        (r#"{"quotas": {"queues": -3}}"#, "expected queues to be a whole number of at least 1, but got -3"),
        (
            r#"{"quotas": {"queues": "10 MiB"}}"#,
            "expected queues to be a whole number of at least 1, but got \"10 MiB\"",
        ),
        (r#"{"quotas": {"queues": 1.5}}"#, "expected queues to be"),
        (r#"{"quotas": {"bytes_per_second": "much"}}"#, "or a size such as \"10 MiB\", but got \"much\""),
        (r#"{"quotas": {"queue": 1}}"#, "unknown field `queue`"),
    ];
    for (entry, said) in cases {
        let error = one(entry).expect_err(entry);
        assert!(error.contains(said), "{entry}: {error}");
        assert!(!error.contains("\"secret\""), "a token must not come back: {error}");
    }
}

#[test]
fn a_rate_is_kept_and_small_requests_do_not_keep_a_large_one_out() {
    let shop = client_with(serde_json::json!({"requests_per_second": 10, "bytes_per_second": "1 KiB"}));
    let begun = Instant::now();
    let send = |bytes: usize, at_ms: u64| {
        let mut commit = commit(&["orders"]);
        let body = vec![0; bytes].into();
        commit.enqueue[0].message = Some(ticketrail_core::command::Content { body, ..Default::default() });
        shop.take_change(&Command::Commit(commit), begun + Duration::from_millis(at_ms))
    };
    let passed = (0..100).filter(|_| send(0, 0).is_ok()).count();
    assert_eq!(passed, 11, "what the rate gives in a second, and the one that uses it up");
    let over = send(0, 0).expect_err("too many");
    assert_eq!(
        (over.quota, over.limit, over.retry_after),
        ("requests_per_second", 10, Some(Duration::from_millis(100)))
    );
    assert!(over.text.contains("requests_per_second under [identities.shop.quotas]"), "{over}");
    let passed = (0..10_000).filter(|ms| send(0, *ms).is_ok()).count();
    assert!((98..=101).contains(&passed), "{passed}");

    // Four seconds' worth of bytes pass at once, and the next ones wait for them.
    assert_eq!(send(4_096, 20_000), Ok(()));
    let over = send(1, 20_000).expect_err("too many bytes");
    assert_eq!((over.quota, over.retry_after), ("bytes_per_second", Some(Duration::from_secs(3))));
    assert_eq!((send(0, 20_000), send(1, 23_000)), (Ok(()), Ok(())), "no bytes need no room");
}

#[test]
fn each_item_of_a_shared_call_counts_as_a_request() {
    for (is_shared, calls) in [(false, 11), (true, 3)] {
        let shop = Authenticated { is_shared, ..client_with(serde_json::json!({"requests_per_second": 10})) };
        let (send, now) = (Command::Commit(commit(&["orders"; 5])), Instant::now());
        assert_eq!((0..100).filter(|_| shop.take_change(&send, now).is_ok()).count(), calls);
    }
}

#[test]
fn a_large_shared_call_delays_no_ack() {
    let shop = Authenticated { is_shared: true, ..client_with(serde_json::json!({"requests_per_second": 10})) };
    let (send, now) = (Command::Commit(commit(&["orders"; 100])), Instant::now());
    let ack = Command::Commit(Commit { settle: vec![Settle::default()], ..Default::default() });
    assert_eq!([&send, &send, &ack].map(|command| shop.take_change(command, now).is_ok()), [true, false, true]);
}

#[test]
fn what_ends_work_goes_before_what_begins_it() {
    let shop = client_with(serde_json::json!({"requests_per_second": 10}));
    let now = Instant::now();
    let receive = Command::Receive(Receive { queues: vec![queue("orders")], ..Default::default() });
    let ack = Command::Commit(Commit { settle: vec![Settle::default()], ..Default::default() });
    while shop.take_change(&receive, now).is_ok() {}
    assert_eq!(shop.take_change(&ack, now), Ok(()), "its lease would end");
    assert_eq!((0..100).filter(|_| shop.take_change(&ack, now).is_ok()).count(), 9, "but not without end");
    assert!(shop.take_read(&Query::Queue(queue("orders")), now).is_err());
    assert_eq!(shop.take_read(&Query::Clock, now), Ok(()), "the server itself asks this");
}

#[test]
fn quotas_are_those_of_the_identity_or_those_for_all_others() {
    let hash = |digit: &str| format!("sha256:{}", digit.repeat(64));
    let file = serde_json::json!({
        "quotas": {"queues": 5, "topics": 6},
        "identities": {
            "one": {"tokens": [hash("1")]},
            "two": {"tokens": [hash("2")], "quotas": {"queues": 7}},
            "three": {"tokens": [hash("3")], "quotas": {}},
        },
    });
    let rules: Rules = serde_json::from_value(file).expect("valid rules");
    let quotas = |digit: &str| rules.of_token(&hash(digit).parse().expect("a hash")).expect("known").quotas.clone();
    let of = |digit| [Quota::Queues, Quota::Topics].map(|quota| quotas(digit).get(quota));
    assert_eq!([of("1"), of("2"), of("3")], [[Some(5), Some(6)], [Some(7), None], [None, None]]);
}

#[test]
fn calls_count_until_they_end_and_a_new_file_does_not_forget_them() {
    let all = || serde_json::json!([{"verbs": ["send"]}]);
    let quotas = |calls: u32| Arc::new(rules_with(all(), serde_json::json!({"calls_at_once": calls})));
    let (newest, told) = watch::channel(quotas(2));
    let access = Access::new(told);
    let begin = || {
        let (client, identity) = access.client(&headers("secret-of-shop"), None).expect("known");
        client.begin_call(identity, Instant::now())
    };
    let (first, _second) = (begin().expect("room"), begin().expect("room"));
    let over = begin().expect_err("too many");
    assert_eq!((over.quota, over.limit, over.retry_after), ("calls_at_once", 2, Some(Duration::from_secs(1))));
    newest.send_replace(quotas(3));
    let _third = begin().expect("a larger quota");
    assert!(begin().is_err());
    drop(first);
    assert!(begin().is_ok());
    let refused = access.refusals();
    assert_eq!(refused, [QuotaRefusals { identity: "shop".to_owned(), quota: Quota::Calls, count: 2 }]);
}
