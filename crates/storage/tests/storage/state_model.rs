//! Random commits on both states, against the view in memory, with crashes, checkpoints and installs.

use bytes::Bytes;
use proptest::prelude::*;
use ticketrail_core::{MemView, View, Write, WriteSet};
use ticketrail_storage::mem::MemState;
use ticketrail_storage::state::{Applied, StateStore};

use crate::model::id;

#[derive(Debug, Clone)]
enum Step {
    Commit(Vec<Write>),
    Flush,
    Crash,
    Checkpoint,
    Install,
    Scan { from: Bytes, to: Bytes, limit: usize },
}

fn key() -> impl Strategy<Value = Bytes> {
    (prop::sample::select(vec!["", "a", "b", "c", "m"]), 0..12_u8).prop_map(|(space, number)| {
        let mut key = space.as_bytes().to_vec();
        if number > 0 {
            key.push(number);
        }
        Bytes::from(key)
    })
}

fn write() -> impl Strategy<Value = Write> {
    prop_oneof![
        4 => (key(), 0..3000_usize, any::<u8>())
            .prop_map(|(key, len, fill)| Write::Put { key, value: Bytes::from(vec![fill; len]) }),
        2 => key().prop_map(|key| Write::Delete { key }),
        1 => (key(), key()).prop_map(|(from, to)| Write::DeleteRange { from, to }),
    ]
}

/// Puts or deletes many keys in a row, as a queue does.
fn neighbours() -> impl Strategy<Value = Vec<Write>> {
    (prop::sample::select(&b"abm"[..]), any::<u8>(), any::<u8>(), any::<Option<u8>>()).prop_map(
        |(space, from, count, fill)| {
            let keys = (0..count).map(|number| Bytes::from(vec![space, from.wrapping_add(number)]));
            let write = |key| match fill {
                Some(fill) => Write::Put { key, value: Bytes::from(vec![fill]) },
                None => Write::Delete { key },
            };
            keys.map(write).collect()
        },
    )
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => prop::collection::vec(write(), 0..6).prop_map(Step::Commit),
        8 => neighbours().prop_map(Step::Commit),
        1 => Just(Step::Flush),
        1 => Just(Step::Crash),
        1 => Just(Step::Checkpoint),
        1 => Just(Step::Install),
        4 => (key(), key(), 0..8_usize).prop_map(|(from, to, limit)| Step::Scan { from, to, limit }),
    ]
}

/// The header of a state of format 12, whose store may keep messages in packs.
#[cfg(feature = "rocksdb")]
fn allow_packs() -> Step {
    Step::Commit(vec![Write::Put { key: Bytes::from_static(b"g"), value: Bytes::from_static(&[8, 12]) }])
}

/// The key of a message in a fresh lane. With `odd`, a longer key that lies between two of them.
#[cfg(feature = "rocksdb")]
fn message_key(sequence: u16, odd: bool) -> Bytes {
    [&b"m"[..], &[0; 15], &sequence.to_be_bytes(), if odd { &[0] } else { &[] }].concat().into()
}

/// What a queue does with a backlog, and what none does.
#[cfg(feature = "rocksdb")]
fn step_of_backlog() -> impl Strategy<Value = Step> {
    let key = || (0..400_u16, prop::bool::weighted(0.1)).prop_map(|(sequence, odd)| message_key(sequence, odd));
    let run = (0..300_u16, 0..200_u16, 1..4_usize, prop::option::weighted(0.6, any::<u8>())).prop_map(
        |(from, count, stride, fill)| {
            let write = |sequence: u16| match fill {
                Some(fill) => {
                    let value = [fill, sequence as u8].repeat(usize::from(sequence % 20)).into();
                    Write::Put { key: message_key(sequence, false), value }
                }
                None => Write::Delete { key: message_key(sequence, false) },
            };
            (from..from + count).step_by(stride).map(write).collect::<Vec<_>>()
        },
    );
    let single = prop_oneof![
        4 => (key(), 0..10_000_usize).prop_map(|(key, len)| Write::Put { key, value: vec![7; len].into() }),
        4 => key().prop_map(|key| Write::Delete { key }),
        1 => (key(), key()).prop_map(|(from, to)| Write::DeleteRange { from, to }),
    ];
    prop_oneof![
        8 => run.prop_map(Step::Commit),
        4 => prop::collection::vec(single, 0..6).prop_map(Step::Commit),
        2 => Just(Step::Flush),
        1 => prop::sample::select(vec![Step::Crash, Step::Checkpoint, Step::Install]),
        10 => (key(), key(), 0..150_usize).prop_map(|(a, b, limit)| Step::Scan { from: a.clone().min(b.clone()), to: a.max(b), limit }),
    ]
}

#[derive(Clone, Default, PartialEq)]
struct Model {
    view: MemView,
    applied: Applied,
}

/// Whatever is read from memory is right. The caches are emptied first, and filled in part.
fn check_memory(state: &impl StateStore, model: &Model) {
    state.empty_cache();
    for (at, (key, value)) in model.view.iter().enumerate().step_by(7) {
        let (one, some) = state.read_from_memory(|view| (view.get(key), view.scan(key, b"\xff", 3)));
        assert!(one.is_err() || one == Ok(Some(value.clone())), "{key:?}");
        assert!(some.is_err() || some == model.view.scan(key, b"\xff", 3), "from {key:?}");
        if at % 3 == 1 {
            state.read(|view| view.get(key)).unwrap();
        }
    }
}

fn check(state: &impl StateStore, model: &Model) {
    check_memory(state, model);
    assert_eq!(state.applied(), model.applied);
    let all = state.read(|view| view.scan(b"", b"\xff", usize::MAX)).unwrap();
    let expected: Vec<_> = model.view.iter().map(|(key, value)| (key.clone(), value.clone())).collect();
    assert!(all == expected, "expected {} pairs, got {}", expected.len(), all.len());
}

/// Runs `steps`; `crash` turns a state into what a restart finds, which is what was flushed.
fn run<S: StateStore>(mut state: S, mut crash: impl FnMut(S) -> S, steps: &[Step]) {
    let (mut model, mut flushed) = (Model::default(), Model::default());
    let mut checkpoint: Option<(S::Checkpoint, Model)> = None;
    let mut index = 0;
    for step in steps {
        match step {
            Step::Commit(writes) => {
                let writes: WriteSet = writes.iter().cloned().collect();
                index += 1;
                let membership = Bytes::from(vec![index as u8; 3]);
                model.applied = Applied { last: Some(id(1, index)), membership };
                model.view.commit(&writes);
                let before = state.unflushed_bytes();
                if index % 2 == 0 || !state.commit_to_memory(&writes, &model.applied).unwrap() {
                    assert_eq!(state.unflushed_bytes(), before);
                    state.commit(&writes, &model.applied).unwrap();
                }
                assert_eq!(state.unflushed_bytes(), before + writes.bytes() as u64);
            }
            Step::Flush => {
                assert_eq!(state.flush().unwrap(), model.applied);
                flushed = model.clone();
                assert_eq!(state.unflushed_bytes(), 0);
            }
            Step::Crash => {
                checkpoint = None;
                state = crash(state);
                model = flushed.clone();
            }
            Step::Checkpoint => {
                let taken = state.checkpoint().unwrap();
                assert_eq!(state.checkpoint_applied(&taken), model.applied);
                checkpoint = Some((taken, model.clone()));
                flushed = model.clone();
            }
            Step::Install => {
                if let Some((taken, then)) = &checkpoint {
                    state.install(taken).unwrap();
                    model = then.clone();
                    flushed = then.clone();
                    assert_eq!(state.unflushed_bytes(), 0);
                }
            }
            Step::Scan { from, to, limit } => {
                let (some, one) = state.read(|view| (view.scan(from, to, *limit), view.get(from)));
                assert_eq!(some.unwrap(), model.view.scan(from, to, *limit).unwrap());
                assert_eq!(one.unwrap(), model.view.get(from).unwrap());
                let last = state.read(|view| view.scan_back(from, to, *limit));
                assert_eq!(last.unwrap(), model.view.scan_back(from, to, *limit).unwrap());
            }
        }
        assert_eq!(state.flushed(), flushed.applied);
        check(&state, &model);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn memory_is_the_model(steps in prop::collection::vec(step(), 1..60)) {
        run(MemState::new(), |state| state.crash(), &steps);
    }
}

#[cfg(feature = "rocksdb")]
proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn rocks_is_the_model(steps in prop::collection::vec(step(), 1..40), buffer_bytes in 0..200_000_usize) {
        run_on_rocks(&steps, buffer_bytes);
    }

    #[test]
    fn rocks_with_packs_is_the_model(steps in prop::collection::vec(step_of_backlog(), 1..80), buffer_bytes in 0..600_000_usize) {
        run_on_rocks(&[vec![allow_packs(), Step::Flush], steps].concat(), buffer_bytes);
    }
}

#[cfg(feature = "rocksdb")]
fn run_on_rocks(steps: &[Step], buffer_bytes: usize) {
    use ticketrail_storage::rocks::{RocksState, StateOptions};

    let dir = tempfile::tempdir().unwrap();
    let mut options = StateOptions::new(dir.path().join("1"), ticketrail_core::GroupId(1));
    options.buffer_bytes = buffer_bytes;
    let open = || RocksState::open(options.clone()).unwrap();
    // Closing it flushes nothing, so that it is as good as a crash.
    let crash = |state| {
        drop(state);
        open()
    };
    run(open(), crash, steps);
}

#[cfg(feature = "rocksdb")]
#[test]
fn what_needs_the_disk_is_neither_read_from_memory_nor_committed_to_it() {
    use ticketrail_storage::rocks::{RocksState, StateOptions};

    let dir = tempfile::tempdir().unwrap();
    let options = StateOptions::new(dir.path().join("1"), ticketrail_core::GroupId(1));
    let state = RocksState::open(options.clone()).unwrap();
    let put = |key: &'static str, bytes| Write::Put { key: key.into(), value: vec![7; bytes].into() };
    let commit = |write: Write| state.commit_to_memory(&[write].into_iter().collect(), &Applied::default()).unwrap();
    assert!(commit(put("a", 10)));
    assert!(!commit(put("b", options.buffer_bytes)));
    assert!(!commit(Write::DeleteRange { from: "a".into(), to: "b".into() }));
    let from_memory =
        || state.read_from_memory(|view| (view.get(b"a").ok(), view.scan(b"a", b"c", 9).ok().map(|all| all.len())));
    let found = (Some(Some(Bytes::from(vec![7; 10]))), Some(1));
    assert_eq!(from_memory(), found);
    state.flush().unwrap();
    state.empty_cache();
    assert_eq!(from_memory(), (None, None));
    state.read(|view| view.scan(b"", b"\xff", 9)).unwrap();
    assert_eq!(from_memory(), found, "it is in the cache now");
}

#[test]
fn memory_may_have_flushed_more_than_it_says() {
    let state = MemState::new();
    for index in 1..=5 {
        let put = Write::Put { key: Bytes::from(vec![index as u8]), value: Bytes::new() };
        state
            .commit(&[put].into_iter().collect(), &Applied { last: Some(id(1, index)), ..Applied::default() })
            .unwrap();
    }
    assert_eq!(state.pending(), 5);
    assert_eq!(state.flushed(), Applied::default());
    let after = state.crash_keeping(3);
    assert_eq!(after.applied().last, Some(id(1, 3)));
    assert_eq!(after.read(|view| view.scan(b"", b"\xff", 9)).unwrap().len(), 3);
    state.fail_flushes(Some("the disk is gone"));
    assert!(state.flush().unwrap_err().to_string().contains("the disk is gone"));
    assert!(state.checkpoint().is_err());
    state.fail_commits(Some("a bad sector"));
    let refused = state.commit(&WriteSet::new(), &Applied { last: Some(id(1, 6)), ..Applied::default() });
    assert!(refused.unwrap_err().to_string().contains("a bad sector"));
    assert_eq!(state.applied().last, Some(id(1, 5)));
    assert_eq!(state.crash().applied(), Applied::default());
}
