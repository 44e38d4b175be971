//! Legal histories are green. A history with one field changed is not, but for changes that leave it legal.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use ticketrail_history::case::Case;
use ticketrail_history::format::{AuditLine, Event, Meta, What};
use ticketrail_history::generate::{Line, Options, Random, generate};
use ticketrail_history::judge::{JudgeError, Report, Verdict, judge_case};
use ticketrail_history::story::Story;

struct Made {
    events: Vec<Event>,
    audit: Vec<AuditLine>,
    meta: Meta,
}

fn make(seed: u64, ops: u64, whole: bool) -> Made {
    make_with(Options { seed, ops, clients: 6, queues: 2, backlog: 60, whole, held_up: false })
}

fn make_with(options: Options) -> Made {
    let seed = options.seed;
    let (mut events, mut audit) = (Vec::new(), Vec::new());
    let meta = generate(options, &mut |line| match line {
        Line::Event(event) => events.push(*event),
        Line::Audit(line) => audit.push(*line),
    });
    let meta = meta.unwrap_or_else(|problem| panic!("seed {seed}: {problem}"));
    Made { events, audit, meta }
}

fn judge(made: &Made) -> Result<Report, JudgeError> {
    let story = Story::read(made.events.iter().cloned().map(Ok::<_, JudgeError>))?;
    let case = Case::new(story, made.meta.clone(), Vec::new(), Vec::new());
    judge_case(&case, made.audit.iter().cloned().map(Ok))
}

#[test]
#[ignore = "needs a minute or more"]
fn legal_histories_are_green() -> anyhow::Result<()> {
    for seed in 0..200 {
        let (clients, queues, backlog) = (3 + seed % 9, 1 + seed % 3, 20 + 40 * (seed % 5));
        let clients = usize::try_from(clients)?;
        let (whole, held_up) = (seed % 8 != 0, seed % 3 != 0);
        let made = make_with(Options { seed, ops: 3_000, clients, queues, backlog, whole, held_up });
        assert!(made.meta.drained, "seed {seed}: expected all to be received");
        let report = judge(&made)?;
        assert_eq!(report.verdict(), Verdict::Green, "seed {seed}:\n{report}");
    }
    Ok(())
}

#[test]
fn a_seed_makes_the_same_history_again() {
    let (a, b) = (make(7, 500, true), make(7, 500, true));
    assert_eq!((a.events, a.audit), (b.events, b.audit));
}

/// Changes one leaf of a document; returns its path without numbers, or `None` where it changed nothing.
fn mutate(value: &mut Value, path: String, random: &mut Random) -> Option<String> {
    match value {
        Value::Object(map) => {
            let number = random.below(map.len().max(1) as u64) as usize;
            let (name, next) = map.iter_mut().nth(number)?;
            mutate(next, format!("{path}.{name}"), random)
        }
        Value::Array(list) => {
            let number = random.below(list.len().max(1) as u64) as usize;
            // A request id, a position: its parts mean different things.
            let path = if path.ends_with("rid") || path.ends_with("cp") { format!("{path}.{number}") } else { path };
            mutate(list.get_mut(number)?, path, random)
        }
        leaf @ (Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_)) => {
            *leaf = change(leaf, random)?;
            Some(path)
        }
    }
}

/// Another leaf in place of this one; `None` where there is nothing to change.
fn change(leaf: &Value, random: &mut Random) -> Option<Value> {
    match leaf {
        Value::Number(number) => {
            let before = number.as_u64()?;
            let by = [1, 2, 1_000, 100_000][random.below(4) as usize];
            let after = if random.chance(500) { before.checked_add(by)? } else { before.checked_sub(by)? };
            Some(after.into())
        }
        Value::Bool(set) => Some((!set).into()),
        Value::String(text) => change_text(text, random).map(Value::from),
        Value::Object(_) | Value::Array(_) | Value::Null => None,
    }
}

/// Changes one letter or digit for another of its kind, or an outcome's name for another's.
fn change_text(text: &str, random: &mut Random) -> Option<String> {
    let outcomes = ["acked", "readied", "purged"];
    if outcomes.contains(&text) {
        let other = outcomes[random.below(3) as usize];
        return (other != text).then(|| other.to_owned());
    }
    let mut bytes = text.as_bytes().to_vec();
    let number = random.below(bytes.len() as u64) as usize;
    let byte = bytes.get_mut(number)?;
    *byte = match *byte {
        b'0'..=b'8' | b'a'..=b'e' | b'g'..=b'y' | b'A'..=b'Y' => *byte + 1,
        b'9' => b'8',
        b'f' => b'e',
        _ => return None,
    };
    let after = String::from_utf8(bytes).ok()?;
    (after != text).then_some(after)
}

/// Fields that may change a little without breaking any rule, and why.
const FREE: &[(&str, &str)] = &[
    ("event .t", "a client's clock may show another time within what drift and order allow"),
    ("event .p", "clients are names; nothing hangs on who asked"),
    ("event .op", "an operation's number only ties its begin to its end"),
    ("event .e", "the words of a refusal of the whole are the transport's, and no rule binds them"),
    ("event .rid", "a request that never came to the log may have any id"),
    ("event .node", "of a look, or of the only answer of a term, any node may be the one that answered"),
    ("event .term", "of a look; or an answer may come in a later term than its entry's"),
    ("event .f.receive.wait", "how long a receive would wait is not part of the request in the log"),
    ("event .f.receive.max", "a leader may ask the log for fewer messages than its client, so more is legal"),
    ("event .r.received.d.left", "less may be left of a lease by the time of the answer"),
    ("event .r.settled.s.extended.left", "the same"),
    ("event .r.enqueued", "of an operation that no other line tells about"),
    ("event .f.open.renew", "a session that is never renewed"),
    ("event .replayed", "the answer to the first attempt may be the one that came"),
    ("event absent", "a request that never came to the log may ask anything"),
    ("audit .st", "a stamp behind cluster time does not move it, whatever it is"),
    ("audit .rid.1", "a refused request keeps no number, and its client may have been refused without the log"),
    ("audit .ab", "what a client has seen is only kept for its repeats"),
    ("audit .c.receive.max", "more than is there gives no more"),
    ("audit .c.receive.bytes", "a bound that is not reached"),
    ("audit .c.commit.auto", "a queue that is there need not be made"),
    ("audit .c.expire.l", "a lease that is not there is passed over"),
    ("audit .c.create", "a setting that is never reached"),
    ("audit .c.open.share", "a share says nothing while there is room for more sessions"),
];

#[test]
fn one_changed_field_is_found() -> anyhow::Result<()> {
    let mut random = Random::new(20_261_129);
    // Requests that stand in the log.
    let mut logged;
    let (mut tried, mut unreadable, mut flagged) = (0u64, 0u64, 0u64);
    let mut survivors: BTreeMap<String, u64> = BTreeMap::new();
    let mut by_check: BTreeMap<&'static str, u64> = BTreeMap::new();
    for seed in 0..12 {
        let mut made = make(100 + seed, 250, seed % 3 != 0);
        assert_eq!(judge(&made)?.verdict(), Verdict::Green, "seed {seed}");
        logged = made.audit.iter().filter_map(|line| line.rid).collect::<BTreeSet<_>>();
        for _ in 0..150 {
            let of_audit = random.chance(400);
            let (path, outcome) = if of_audit {
                let number = random.below(made.audit.len() as u64) as usize;
                let before = made.audit[number].clone();
                let mut value = serde_json::to_value(&before)?;
                let Some(path) = mutate(&mut value, String::new(), &mut random) else { continue };
                let outcome = match serde_json::from_value::<AuditLine>(value) {
                    Ok(after) if after == before => continue,
                    Ok(after) => {
                        made.audit[number] = after;
                        Some(judge(&made))
                    }
                    Err(_) => None,
                };
                made.audit[number] = before;
                (format!("audit {path}"), outcome)
            } else {
                let number = random.below(made.events.len() as u64) as usize;
                let before = made.events[number].clone();
                let mut value = serde_json::to_value(&before)?;
                let Some(path) = mutate(&mut value, String::new(), &mut random) else { continue };
                let outcome = match serde_json::from_value::<Event>(value) {
                    Ok(after) if after == before => continue,
                    Ok(after) => {
                        made.events[number] = after;
                        Some(judge(&made))
                    }
                    Err(_) => None,
                };
                made.events[number] = before;
                let absent = matches!(&made.events[number].what,
                    What::Invoke { rid: Some(rid), .. } if !logged.contains(rid));
                (format!("event {}{path}", if absent { "absent." } else { "" }), outcome)
            };
            tried += 1;
            match outcome {
                None | Some(Err(_)) => unreadable += 1,
                Some(Ok(report)) if report.verdict() == Verdict::Violated => {
                    flagged += 1;
                    for name in report.failed() {
                        *by_check.entry(name).or_default() += 1;
                    }
                }
                Some(Ok(_)) => *survivors.entry(path).or_default() += 1,
            }
        }
    }
    let survived: u64 = survivors.values().sum();
    println!("{tried} mutations: {flagged} flagged, {unreadable} made it unreadable, {survived} survived");
    for (name, count) in &by_check {
        println!("  {count:5} by {name}");
    }
    let mut unexplained = Vec::new();
    for (path, count) in &survivors {
        let why = FREE
            .iter()
            .find(|(free, _)| {
                path == free
                    || path.starts_with(&format!("{free}."))
                    || (free.ends_with("absent") && path.starts_with(free))
            })
            .map(|(_, why)| *why);
        println!("  {count:5} survived at {path}: {}", why.unwrap_or("UNEXPLAINED"));
        if why.is_none() {
            unexplained.push(path);
        }
    }
    assert!(unexplained.is_empty(), "expected an explanation for each survivor, but there is none for {unexplained:?}");
    assert!(survived * 4 < tried, "expected at most a quarter to survive, but {survived} of {tried} did");
    Ok(())
}
