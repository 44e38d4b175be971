//! Bounds that only numbers reach. What a receive and an ack read does not grow with what waits, by a view that counts;
//! a receive and a tick stop where they should; and what is kept of requests and of sessions has its limits.

use std::cell::Cell;

use bytes::Bytes;
use ticketrail_core::command::{
    Ack, Command, Commit, Content, CreateQueue, Enqueue, InitCluster, OpenSession, PutSaga, QueueRef, QueueSettings,
    Receive, SagaAfter, SagaChange, SagaDefinition, SagaKey, SagaStep, SagaVerb, Settle, StartSaga, Tick, UpdateQueue,
    Verdict,
};
use ticketrail_core::invariants::check_all;
use ticketrail_core::query::Stats;
use ticketrail_core::reply::{Answered, Committed, Handle, Received, SagaOutcome, SettleOutcome};
use ticketrail_core::{
    Answer, Effect, Entry, LogPosition, MemView, Query, Rejection, Reply, Request, RequestId, Timestamp, View,
    ViewError, answer, apply, limits,
};

/// Counts keys that are read, one by one or by scans.
#[derive(Default)]
struct Counting {
    view: MemView,
    keys: Cell<usize>,
}

impl View for Counting {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        self.keys.set(self.keys.get() + 1);
        self.view.get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>, ViewError> {
        let found = self.view.scan(from, to, limit)?;
        // A scan that finds nothing costs a look as well.
        self.keys.set(self.keys.get() + found.len().max(1));
        Ok(found)
    }
}

/// A machine whose reads are counted.
#[derive(Default)]
struct Counted {
    counting: Counting,
    index: u64,
    stamp: u64,
    effects: Vec<Effect>,
}

fn orders() -> QueueRef {
    QueueRef { namespace: "default".into(), name: "orders".into() }
}

impl Counted {
    fn new(settings: QueueSettings) -> Result<Self, String> {
        let mut counted = Self { stamp: 1_767_225_600_000, ..Self::default() };
        counted.apply(Command::InitCluster(InitCluster { secret: vec![7; 32].into(), restored_ms: 0 }))?;
        counted.apply(Command::CreateQueue(CreateQueue { queue: Some(orders()), settings: Some(settings) }))?;
        Ok(counted)
    }

    /// Applies requests as one entry.
    fn apply_all(&mut self, requests: Vec<Request>) -> Result<Vec<Result<Reply, Rejection>>, String> {
        self.index += 1;
        let at = LogPosition { term: 1, index: self.index };
        let entry = Entry::new(Timestamp(self.stamp), requests);
        self.counting.keys.set(0);
        let outcome = apply(&self.counting, at, &entry).map_err(|fault| fault.to_string())?;
        self.counting.view.commit(&outcome.writes);
        self.effects = outcome.effects;
        Ok(outcome.replies)
    }

    /// Applies one command; gives its answer and how many keys it read.
    fn apply(&mut self, command: Command) -> Result<(Answered, usize), String> {
        let replies = self.apply_all(vec![Request::anonymous(command)])?;
        let keys = self.counting.keys.get();
        let reply = replies.into_iter().next().ok_or("no reply")?;
        let answered = reply.map_err(|rejection| format!("refused: {rejection:?}"))?.answered;
        Ok((answered.ok_or("no answer")?, keys))
    }

    /// Enqueues `count` messages, each as `make` says of its number.
    fn fill(&mut self, count: usize, make: impl Fn(usize, &mut Enqueue)) -> Result<(), String> {
        let numbers: Vec<usize> = (0..count).collect();
        for chunk in numbers.chunks(1_000) {
            let mut enqueue = Vec::new();
            for number in chunk {
                let message = Some(Content { body: Bytes::from_static(b"x"), ..Content::default() });
                let mut one = Enqueue { message, ..Enqueue::default() };
                make(*number, &mut one);
                enqueue.push(one);
            }
            self.apply(Command::Commit(Commit { queues: vec![orders()], enqueue, ..Commit::default() }))?;
        }
        Ok(())
    }

    fn receive(&mut self, max: u32) -> Result<(Vec<Handle>, usize), String> {
        let receive = Receive { queues: vec![orders()], max, ..Receive::default() };
        let (answered, keys) = self.apply(Command::Receive(receive))?;
        let Answered::Received(Received { handles, .. }) = answered else {
            return Err(format!("expected a receive's answer, but got {answered:?}"));
        };
        Ok((handles, keys))
    }

    fn ack(&mut self, handles: Vec<Handle>) -> Result<usize, String> {
        self.settle(handles, Verdict::Ack(Ack::default()))
    }

    /// Settles leases; gives how many keys that read.
    fn settle(&mut self, handles: Vec<Handle>, verdict: Verdict) -> Result<usize, String> {
        let Answer::Deliveries(deliveries) =
            answer(&self.counting.view, &Query::Deliver(handles.into())).map_err(|fault| fault.to_string())?
        else {
            return Err("expected deliveries".into());
        };
        let settle = deliveries
            .into_iter()
            .map(|delivery| Settle { token: delivery.token, verdict: Some(verdict.clone()), report: None })
            .collect();
        self.apply(Command::Commit(Commit { settle, ..Commit::default() })).map(|(_, keys)| keys)
    }

    fn stats(&self) -> Result<Stats, String> {
        let found = answer(&self.counting.view, &Query::Queue(orders())).map_err(|fault| fault.to_string())?;
        let Answer::Queue(Some(info)) = found else { return Err(format!("expected a queue, but got {found:?}")) };
        Ok(info.stats)
    }
}

/// Keys that one message may cost a receive or an ack, and what an entry costs whatever it does.
const PER_MESSAGE: usize = 12;
const PER_ENTRY: usize = 120;

/// Receives and acks `rounds` times ten messages; neither may read more keys than ten messages are worth.
fn drain(counted: &mut Counted, rounds: usize, what: &str) -> Result<(), String> {
    for round in 0..rounds {
        let (handles, keys) = counted.receive(10)?;
        let allowed = PER_ENTRY + PER_MESSAGE * handles.len();
        if handles.is_empty() || keys > allowed {
            return Err(format!("{what}, receive {round}: {} messages for {keys} keys read", handles.len()));
        }
        let (count, keys) = (handles.len(), counted.ack(handles)?);
        if keys > PER_ENTRY + PER_MESSAGE * count {
            return Err(format!("{what}, ack {round}: {count} messages for {keys} keys read"));
        }
    }
    Ok(())
}

/// No key leads to messages that were delayed when they were sent: a search looks at all of them, page by page.
#[test]
fn a_page_of_a_search_reads_a_bounded_number_of_keys() -> Result<(), String> {
    let mut counted = Counted::new(QueueSettings::default())?;
    counted.fill(5_000, |number, part| (part.group, part.delay_ms) = (group(number), 60_000))?;
    let (mut after, mut found, mut pages) = (Bytes::new(), Vec::new(), 0);
    loop {
        counted.counting.keys.set(0);
        let query = Query::Find { namespace: "default".into(), text: "g4999".into(), after, limit: limits::FIND_HITS };
        let Answer::Findings(page) = answer(&counted.counting, &query).map_err(|fault| fault.to_string())? else {
            return Err("expected what a search finds".into());
        };
        let (keys, allowed) = (counted.counting.keys.get(), PER_ENTRY + 2 * limits::FIND_MESSAGES);
        if keys > allowed {
            return Err(format!("expected page {pages} to read at most {allowed} keys, but it read {keys}"));
        }
        (after, pages) = (page.next, pages + 1);
        found.extend(page.messages.into_iter().map(|message| message.group));
        if after.is_empty() {
            assert_eq!((found, pages), (vec!["g4999".to_owned()], 5));
            return Ok(());
        }
    }
}

fn group(number: usize) -> String {
    format!("g{number}")
}

#[test]
fn a_receive_reads_no_more_where_more_waits() -> Result<(), String> {
    for waiting in [1_000, 100_000] {
        let mut counted = Counted::new(QueueSettings::default())?;
        counted.fill(waiting, |_, _| {})?;
        drain(&mut counted, 30, &format!("{waiting} waiting"))?;
    }
    Ok(())
}

#[test]
fn a_receive_reads_no_more_where_ten_priorities_wait() -> Result<(), String> {
    for waiting in [1_000, 100_000] {
        let mut counted = Counted::new(QueueSettings::default())?;
        counted.fill(waiting, |number, one| one.priority = Some(number as u32 % 10))?;
        // From the first priority to the last.
        drain(&mut counted, 30, &format!("{waiting} waiting in ten priorities"))?;
    }
    let mut counted = Counted::new(QueueSettings::default())?;
    counted.fill(100, |number, one| one.priority = Some(number as u32 % 10))?;
    drain(&mut counted, 10, "all of ten priorities")
}

#[test]
fn a_receive_reads_no_more_where_many_groups_wait() -> Result<(), String> {
    for groups in [300, 30_000] {
        let mut counted = Counted::new(QueueSettings::default())?;
        counted.fill(groups * 3, |number, one| one.group = group(number / 3))?;
        drain(&mut counted, 60, &format!("{groups} groups"))?;
    }
    Ok(())
}

/// A blocked group costs a scan nothing: behind one head that is leased, and one that goes on, everything waits.
#[test]
fn a_long_line_costs_no_more_than_a_short_one() -> Result<(), String> {
    for followers in [1_000, 100_000] {
        let mut counted = Counted::new(QueueSettings::default())?;
        counted.fill(followers, |_, one| one.group = group(1))?;
        let what = format!("{followers} in one line");
        for round in 0..50 {
            let (handles, keys) = counted.receive(10)?;
            if handles.len() != 1 || keys > PER_ENTRY {
                return Err(format!("{what}, receive {round}: {} messages for {keys} keys read", handles.len()));
            }
            let keys = counted.ack(handles)?;
            if keys > PER_ENTRY {
                return Err(format!("{what}, ack {round}: {keys} keys read"));
            }
        }
    }
    Ok(())
}

/// One receive ends at most 200 expired messages; it wakes the queue, and the next goes on where it stopped.
#[test]
fn a_receive_ends_200_expired_messages_at_most() -> Result<(), String> {
    let mut counted = Counted::new(QueueSettings::default())?;
    counted.fill(2_500, |_, one| one.ttl_ms = 1_000)?;
    counted.fill(1, |_, _| {})?;
    counted.stamp += 1_000;
    let mut left = 2_501;
    for _ in 0..2_500 {
        let (handles, _) = counted.receive(10)?;
        let ready = counted.stats()?.ready;
        if handles.len() == 1 && ready == 0 {
            return Ok(());
        }
        let woken = counted.effects.iter().any(|effect| matches!(effect, Effect::Wake(_)));
        if !handles.is_empty() || !(1..=200).contains(&(left - ready)) || !woken {
            return Err(format!("of {left} ready {ready} are left, woken: {woken}, received: {handles:?}"));
        }
        left = ready;
    }
    Err(format!("expected the one that lives, but {left} are ready"))
}

/// A line of 2,500 follows its head by ticks of at most a thousand.
#[test]
fn a_dead_letters_group_follows_in_bounded_ticks() -> Result<(), String> {
    let settings = QueueSettings { on_group_failure: Some(2), ..QueueSettings::default() };
    let mut counted = Counted::new(settings)?;
    counted.fill(2_501, |_, one| one.group = group(1))?;
    let (handles, _) = counted.receive(1)?;
    counted.settle(handles, Verdict::Reject(Default::default()))?;
    let mut ticks = Vec::new();
    let mut blocked = 2_500;
    for _ in 0..50 {
        counted.apply(Command::Tick(Tick {}))?;
        let left = counted.stats()?.blocked;
        ticks.push(blocked - left);
        blocked = left;
        if !counted.effects.contains(&Effect::TickAgain) {
            break;
        }
    }
    if blocked == 0 && ticks.iter().all(|moved| *moved <= 1_000) {
        Ok(())
    } else {
        Err(format!("expected a line that is gone, at most 1,000 a tick, but {blocked} are left after {ticks:?}"))
    }
}

/// A request with 16 bytes of its own that changes something, but leaves no message behind.
fn with_token(number: u64) -> Request {
    let settings = Some(QueueSettings { age_slo_ms: Some(number), ..QueueSettings::default() });
    let command = Command::UpdateQueue(UpdateQueue { queue: Some(orders()), settings });
    Request::of(RequestId { token_high: 1, token_low: number, ..RequestId::default() }, command)
}

/// Of requests without a session far more outcomes are kept than one second brings, in few bytes each; and all of them are
/// forgotten at once, by one key, when their time is over.
#[test]
fn outcomes_of_requests_without_a_session_are_small_and_forgotten_at_once() -> Result<(), String> {
    const MANY: u64 = 20_000;
    let mut counted = Counted::new(QueueSettings::default())?;
    let before = counted.counting.view.iter().count();
    let numbers: Vec<u64> = (1..=MANY).collect();
    for chunk in numbers.chunks(250) {
        let replies = counted.apply_all(chunk.iter().map(|number| with_token(*number)).collect())?;
        if let Some(refused) = replies.iter().find(|reply| reply.is_err()) {
            return Err(format!("expected {MANY} outcomes to be kept, but one of {chunk:?} has {refused:?}"));
        }
    }
    check_all(&counted.counting.view)?;
    let outcomes = counted.counting.view.iter().filter(|(key, _)| key.first() == Some(&b'u'));
    let sizes: Vec<usize> = outcomes.map(|(key, value)| key.len() + value.len()).collect();
    let bytes = sizes.iter().sum::<usize>() / sizes.len().max(1);
    if sizes.len() as u64 != MANY || bytes > 100 {
        return Err(format!("expected {MANY} outcomes of at most 100 bytes, but there are {} of {bytes}", sizes.len()));
    }
    // 10 minutes, in steps that the lease clock takes.
    for _ in 0..60 {
        counted.stamp += 10_000;
        counted.apply(Command::Tick(Tick {}))?;
    }
    let left = counted.counting.view.iter().count() - before;
    if left > 1 {
        return Err(format!("expected that all outcomes are gone, but {left} keys are left"));
    }
    match counted.apply_all(vec![with_token(1)])?.as_slice() {
        [Ok(Reply { replayed: false, .. })] => Ok(()),
        other => Err(format!("expected that the first is forgotten, but got {other:?}")),
    }
}

/// Opens a session on a share, at its own time.
fn open(counted: &mut Counted, session: u64, share: Option<u32>) -> Result<Result<Reply, Rejection>, String> {
    let open = OpenSession { renew: 0, session, share };
    let replies = counted.apply_all(vec![Request::anonymous(Command::OpenSession(open))])?;
    replies.into_iter().next().ok_or_else(|| "no reply".into())
}

fn renew(counted: &mut Counted, session: u64) -> Result<bool, String> {
    let open = OpenSession { renew: session, ..OpenSession::default() };
    let replies = counted.apply_all(vec![Request::anonymous(Command::OpenSession(open))])?;
    Ok(replies.iter().all(Result::is_ok))
}

/// One client opens sessions without end. It gets half of all, and from then on each new one costs it its idlest one;
/// no other client loses a session or is refused.
#[test]
fn one_client_that_opens_sessions_without_end_competes_with_itself_alone() -> Result<(), String> {
    const HALF: u64 = 50_000;
    const GREEDY: u32 = 7;
    const OTHER: u32 = 8;
    let mut counted = Counted::new(QueueSettings::default())?;
    // One of another share is there before, and idles for longer than all that come.
    open(&mut counted, 1, Some(OTHER))?.map_err(|why| format!("{why:?}"))?;
    let first = 1_000_000;
    let sessions: Vec<u64> = (first..first + HALF + 250).collect();
    let mut opened = 0;
    for chunk in sessions.chunks(250) {
        counted.stamp += 1;
        let open = |session: &u64| OpenSession { renew: 0, session: *session, share: Some(GREEDY) };
        let requests = chunk.iter().map(|session| Request::anonymous(Command::OpenSession(open(session)))).collect();
        opened += counted.apply_all(requests)?.into_iter().flatten().count() as u64;
    }
    check_all(&counted.counting.view)?;
    if opened != HALF {
        return Err(format!("expected {HALF} sessions, but got {opened}"));
    }
    let refused = open(&mut counted, 2, Some(GREEDY))?;
    if !matches!(&refused, Err(Rejection::SessionsFull(full)) if full.limit == 2 * HALF) {
        return Err(format!("expected a refusal while all are in use, but got {refused:?}"));
    }
    for (session, share) in [(3, Some(OTHER)), (4, Some(9)), (5, None)] {
        open(&mut counted, session, share)?.map_err(|why| format!("share {share:?}: {why:?}"))?;
    }
    // The second one is used later, the first one idles.
    counted.stamp += 9_000;
    if !renew(&mut counted, first + 1)? {
        return Err("expected that the second session lives".into());
    }
    counted.stamp += 2_000;
    for session in [6, 7] {
        open(&mut counted, session, Some(GREEDY))?.map_err(|why| format!("{why:?}"))?;
        let reads = counted.counting.keys.get();
        if reads > 20 {
            return Err(format!("expected a look at a few keys, but {reads} were read"));
        }
    }
    let over = |session| session == first || session == first + 2;
    for session in (1..8).filter(|session| *session != 2).chain(first..first + 10) {
        if renew(&mut counted, session)? == over(session) {
            return Err(format!("expected that session {session} is over: {}", over(session)));
        }
    }
    check_all(&counted.counting.view)
}

/// A machine with a saga of 32 steps: 16 of them begin at once, the others when the first one ends. Only the first one has
/// its messages in the queue `orders`.
fn with_wide_saga() -> Result<Counted, String> {
    let mut counted = Counted::new(QueueSettings::default())?;
    let step = |number: usize| SagaStep {
        name: format!("s{number}"),
        queue: if number == 0 { orders().name } else { "others".into() },
        after: Some(SagaAfter { steps: if number < 16 { Vec::new() } else { vec!["s0".into()] } }),
        ..SagaStep::default()
    };
    let steps = (0..32).map(step).collect();
    let definition = SagaDefinition { name: "wide".into(), steps, deadline_ms: 900_000, ..SagaDefinition::default() };
    counted.apply(Command::PutSaga(PutSaga { namespace: "default".into(), definition: Some(definition) }))?;
    Ok(counted)
}

fn starts(numbers: &[usize]) -> Vec<SagaChange> {
    let start = |number: &usize| {
        let id = format!("o-{number}");
        let saga = SagaKey { namespace: "default".into(), definition: "wide".into(), id, shadow: false };
        SagaChange { saga: Some(saga), verb: Some(SagaVerb::Start(StartSaga::default())) }
    };
    numbers.iter().map(start).collect()
}

fn committed(counted: &mut Counted, commit: Commit) -> Result<Committed, String> {
    match counted.apply(Command::Commit(commit))? {
        (Answered::Committed(committed), _) => Ok(committed),
        (other, _) => Err(format!("expected a commit's answer, but got {other:?}")),
    }
}

/// A thousand parts may change far more than an entry holds. The work ends where the entry is full, and a client that sends
/// the rest again gets on.
#[test]
fn a_full_entry_ends_a_commit_between_two_parts() -> Result<(), String> {
    let mut counted = with_wide_saga()?;
    let is_full = |why: &Option<Rejection>| matches!(why, Some(Rejection::EntryFull(_)));
    let mut left: Vec<usize> = (0..1_000).collect();
    let atomic = Commit { saga: starts(&left), atomic: true, ..Commit::default() };
    let refused = counted.apply_all(vec![Request::anonymous(Command::Commit(atomic))])?;
    let reads = counted.counting.keys.get();
    if !matches!(refused.as_slice(), [Err(Rejection::Invalid(_))]) || reads > 10_000 {
        return Err(format!("expected a refusal after some thousand reads, but got {refused:?} after {reads}"));
    }
    let mut requests = 0;
    while !left.is_empty() {
        let commit = Commit { saga: starts(&left), ..Commit::default() };
        let outcomes = committed(&mut counted, commit)?.sagas.into_iter().map(|result| result.outcome);
        let before = left.len();
        left = left
            .into_iter()
            .zip(outcomes)
            .filter_map(|(number, outcome)| match outcome {
                Some(SagaOutcome::Started(_)) => None,
                Some(SagaOutcome::Rejected(why)) if is_full(&why.rejection) => Some(Ok(number)),
                other => Some(Err(format!("expected saga {number} to be started or left, but got {other:?}"))),
            })
            .collect::<Result<_, _>>()?;
        requests += 1;
        if left.len() + 10 > before && !left.is_empty() {
            return Err(format!(
                "expected a request to start ten sagas or more, but {before} were left and now {}",
                left.len()
            ));
        }
    }
    // The acks of steps change the sagas too.
    let (mut acked, mut partly) = (0, 0);
    while acked < 1_000 {
        let (handles, _) = counted.receive(1_000)?;
        let Ok(Answer::Deliveries(deliveries)) = answer(&counted.counting.view, &Query::Deliver(handles.into())) else {
            return Err("expected deliveries".into());
        };
        let mut tokens: Vec<Bytes> = deliveries.into_iter().map(|delivery| delivery.token).collect();
        while !tokens.is_empty() {
            let ack = |token: &Bytes| Settle {
                token: token.clone(),
                verdict: Some(Verdict::Ack(Ack::default())),
                report: None,
            };
            let commit = Commit { settle: tokens.iter().map(ack).collect(), ..Commit::default() };
            let outcomes = committed(&mut counted, commit)?.settled.into_iter().map(|result| result.outcome);
            let before = tokens.len();
            tokens = tokens
                .into_iter()
                .zip(outcomes)
                .filter_map(|(token, outcome)| match outcome {
                    Some(SettleOutcome::Acked(_)) => None,
                    Some(SettleOutcome::Rejected(why)) if is_full(&why.rejection) => Some(Ok(token)),
                    other => Some(Err(format!("expected an ack, or a full entry, but got {other:?}"))),
                })
                .collect::<Result<_, _>>()?;
            acked += before - tokens.len();
            partly += usize::from(!tokens.is_empty());
            if tokens.len() == before {
                return Err(format!("expected some of {before} to be acked, but none is"));
            }
        }
    }
    if requests < 2 || partly == 0 {
        return Err(format!(
            "expected full entries, but the sagas took {requests} requests, and {partly} acks were left"
        ));
    }
    check_all(&counted.counting.view)
}

/// A definition of up to 64 KiB is read once for an entry, and not for each of its sagas.
#[test]
fn a_commit_of_starts_reads_their_definition_once() -> Result<(), String> {
    let mut counted = Counted::new(QueueSettings::default())?;
    // What older versions took: the same name again and again.
    let behind = |number: usize| SagaStep {
        name: format!("b{number}"),
        signal: true,
        after: Some(SagaAfter { steps: vec!["a".into(); 690] }),
        ..SagaStep::default()
    };
    let first = SagaStep { name: "a".into(), signal: true, after: Some(SagaAfter::default()), ..SagaStep::default() };
    let steps = (0..31).map(behind).chain([first]).collect();
    let definition = SagaDefinition { name: "wide".into(), steps, deadline_ms: 900_000, ..SagaDefinition::default() };
    counted.apply(Command::PutSaga(PutSaga { namespace: "default".into(), definition: Some(definition) }))?;
    let saga = starts(&(0..1_000).collect::<Vec<_>>());
    let (_, keys) = counted.apply(Command::Commit(Commit { saga, ..Commit::default() }))?;
    // Each start looks for a saga with its id, and for the id among the used ones.
    if keys <= 2_000 + PER_ENTRY {
        Ok(())
    } else {
        Err(format!("expected about two reads for each start, but got {keys}"))
    }
}

/// Each definition takes 64 KiB. A page ends where the answer is full, and the next one goes on behind it.
#[test]
fn pages_of_definitions_end_by_their_bytes() -> Result<(), String> {
    let mut counted = Counted::new(QueueSettings::default())?;
    let names: Vec<String> = (100..200).map(|number| format!("d{number}")).collect();
    for name in &names {
        let step = |number: usize| SagaStep {
            name: format!("s{number}"),
            signal: true,
            after: Some(SagaAfter { steps: if number == 0 { Vec::new() } else { vec!["s0".into(); 500] } }),
            ..SagaStep::default()
        };
        let steps = (0..32).map(step).collect();
        let definition =
            SagaDefinition { name: name.clone(), steps, deadline_ms: 900_000, ..SagaDefinition::default() };
        counted.apply(Command::PutSaga(PutSaga { namespace: "default".into(), definition: Some(definition) }))?;
    }
    let (mut found, mut after, mut largest) = (Vec::new(), String::new(), 0);
    loop {
        let query = Query::SagaDefinitions { namespace: "default".into(), after: after.clone(), limit: 1_000 };
        let Ok(Answer::SagaDefinitions(page)) = answer(&counted.counting.view, &query) else {
            return Err("expected definitions".into());
        };
        let Some(last) = page.last() else { break };
        after.clone_from(&last.definition.name);
        largest = largest.max(page.iter().map(|info| prost::Message::encoded_len(&info.definition)).sum::<usize>());
        found.extend(page.into_iter().map(|info| info.definition.name));
    }
    if found == names && (1 << 20..=limits::ANSWER_BYTES).contains(&largest) {
        Ok(())
    } else {
        Err(format!("expected all definitions in pages of up to 3.5 MiB, but got {largest} bytes, and {found:?}"))
    }
}
