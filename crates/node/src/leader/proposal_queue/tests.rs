//! The order in which requests are proposed.

use bytes::Bytes;
use ticketrail_core::RequestId;
use ticketrail_core::command::{Commit, Content, Enqueue, OpenSession, Settle};
use ticketrail_core::reply::{Answered, Received, Taken};

use super::*;
use crate::call::room::TestRoom;
use crate::request::forwarding::room::FollowerRoom;

fn enqueue(body: usize) -> (PendingRequest, ReplyReceiver) {
    let content = Content { body: Bytes::from(vec![7; body]), ..Content::default() };
    let part = Enqueue { message: Some(content), ..Enqueue::default() };
    let commit = Commit { enqueue: vec![part], ..Commit::default() };
    PendingRequest::own(Command::Commit(commit))
}

fn small() -> (PendingRequest, ReplyReceiver) {
    PendingRequest::own(Command::OpenSession(OpenSession::default()))
}

fn asked_for() -> (PendingRequest, ReplyReceiver) {
    let (reply_channel, waiting) = reply_channel();
    let request = Request::anonymous(Command::OpenSession(OpenSession::default()));
    (PendingRequest::new(request, false, reply_channel, None, None), waiting)
}

#[test]
fn an_entry_is_closed_by_requests_and_by_bytes() {
    let queue = ProposalQueue::new(usize::MAX);
    let mut waiting = Vec::new();
    for _ in 0..300 {
        let (pending, wait) = small();
        waiting.push(wait);
        queue.push_own(vec![pending]);
    }
    assert_eq!(queue.take().len(), limits::ENTRY_REQUESTS);
    assert_eq!(queue.take().len(), 300 - limits::ENTRY_REQUESTS);
    assert!(queue.is_empty());
    for _ in 0..5 {
        let (pending, wait) = enqueue(400_000);
        waiting.push(wait);
        queue.push_own(vec![pending]);
    }
    assert_eq!([queue.take().len(), queue.take().len(), queue.take().len()], [2, 2, 1]);
    assert_eq!(queue.bytes(), 0);
}

#[test]
fn one_large_request_is_an_entry_of_its_own() {
    let queue = ProposalQueue::new(usize::MAX);
    let (large, _large) = enqueue(3 << 20);
    let (before, _before) = enqueue(10);
    let (after, _after) = enqueue(10);
    queue.push_own(vec![before]);
    queue.push_own(vec![large]);
    queue.push_own(vec![after]);
    assert_eq!([queue.take().len(), queue.take().len(), queue.take().len()], [1, 1, 1]);
}

#[test]
fn who_serves_goes_first_and_leaves_room_for_newcomers() {
    let queue = ProposalQueue::new(usize::MAX);
    let mut waiting = Vec::new();
    for _ in 0..2 * limits::ENTRY_REQUESTS {
        for (pending, wait) in [enqueue(10), small()] {
            waiting.push(wait);
            queue.push_own(vec![pending]);
        }
    }
    let enqueues = |entry: &[PendingRequest]| {
        entry.iter().filter(|pending| matches!(pending.request.command, Some(Command::Commit(_)))).count()
    };
    let (most, rest) = (limits::ENTRY_REQUESTS * 3 / 4, limits::ENTRY_REQUESTS / 4);
    for _ in 0..2 {
        let entry = queue.take();
        assert_eq!((entry.len(), enqueues(&entry)), (limits::ENTRY_REQUESTS, rest));
        assert_eq!(enqueues(&entry[..most]), 0, "who serves stands first");
    }
    let mut left = 0;
    while !queue.is_empty() {
        left += queue.take().len();
    }
    assert_eq!(left, 2 * limits::ENTRY_REQUESTS);
    assert_eq!(queue.bytes(), 0);
}

#[test]
fn large_requests_of_one_class_do_not_shut_out_the_other() {
    const LARGE: usize = 2 << 20;
    let queue = ProposalQueue::new(usize::MAX);
    let mut waiting = Vec::new();
    let mut push = |(pending, wait)| {
        waiting.push(wait);
        queue.push_own(vec![pending]);
    };
    let is_enqueue = |pending: &PendingRequest| pending.request.command.as_ref().is_some_and(only_produces);
    // Small requests come all the time, and a large enqueue fits beside none of them.
    push(enqueue(LARGE));
    let entries = (1..10).find(|_| {
        push(small());
        queue.take().iter().any(is_enqueue)
    });
    assert_eq!(entries, Some(2));
    while !queue.is_empty() {
        queue.take();
    }
    // Large enqueues come all the time, after a settlement that fills an entry alone.
    let (mut settles, wait) = enqueue(LARGE);
    if let Some(Command::Commit(commit)) = &mut settles.request.command {
        commit.settle.push(Settle::default());
    }
    push((settles, wait));
    push(small());
    let entries = (1..10).find(|_| {
        push(enqueue(LARGE));
        queue.take().iter().any(|pending| matches!(pending.request.command, Some(Command::OpenSession(_))))
    });
    assert_eq!(entries, Some(3));
}

fn of_session(session: u64, body: usize) -> (PendingRequest, ReplyReceiver) {
    let (pending, waiting) = enqueue(body);
    let id = Some(RequestId { session, seq: 1, ..RequestId::default() });
    (PendingRequest { request: Request { id, ..pending.request }, ..pending }, waiting)
}

fn session(pending: &PendingRequest) -> Option<u64> {
    pending.request.id.map(|id| id.session)
}

#[test]
fn callers_take_turns() {
    let queue = ProposalQueue::new(1 << 20);
    let mut waiting = Vec::new();
    let mut push = |session, body| {
        let (pending, wait) = of_session(session, body);
        waiting.push(wait);
        queue.push(pending, Vec::new)
    };
    for body in [60 << 10, 10] {
        while push(1, body).is_ok() {}
    }
    assert!(push(2, 10).is_ok() && push(3, 10).is_ok(), "a full queue has room for those who have nothing there");
    assert!(push(2, 10).is_ok(), "and for those who have very little");
    assert!(push(2, 2 << 10).is_err());
    let sessions: Vec<_> = queue.take().iter().filter_map(session).take(5).collect();
    assert_eq!(sessions, [2, 3, 2, 1, 1], "the small ones go first");
}

#[test]
fn a_greedy_producer_waits_for_its_own_enqueues_and_others_pass() {
    let queue = ProposalQueue::new(usize::MAX);
    let push = |session, body| queue.push_own(vec![of_session(session, body).0]);
    (0..5).for_each(|_| push(1, CALLER_IN_FLIGHT_BYTES));
    let first = queue.take();
    assert_eq!((first.len(), queue.take().len()), (1, 0));
    queue.push(of_session(1, 10).0, || panic!("a receive would wait behind the backlog")).expect("room");
    push(2, 10);
    assert_eq!(queue.take().iter().filter_map(session).collect::<Vec<_>>(), [2]);
    queue.finished(&first);
    assert_eq!((queue.take().len(), queue.drain().len()), (1, 4));
}

#[test]
fn what_came_during_a_large_request_goes_before_the_next_one_in_an_entry_of_its_own() {
    let queue = ProposalQueue::new(usize::MAX);
    let push = |session, body| queue.push_own(vec![of_session(session, body).0]);
    let producers = || queue.take().iter().filter_map(session).collect::<Vec<_>>();
    (0..2).for_each(|_| push(1, LARGE_BYTES));
    let first = queue.take();
    push(2, 10);
    queue.finished(&first);
    assert_eq!([producers(), producers()], [[2], [1]]);
}

#[test]
fn many_greedy_producers_together_have_little_in_flight_and_a_small_request_passes_them() {
    let queue = ProposalQueue::new(usize::MAX);
    let push = |session, body| queue.push_own(vec![of_session(session, body).0]);
    (0..2).for_each(|_| (1..=100).for_each(|session| push(session, 100 << 10)));
    let first = queue.take();
    assert_eq!([first.len(), queue.take().len(), queue.take().len()], [10, 5, 0], "1.5 MiB");
    push(101, 1 << 10);
    assert_eq!(queue.take().iter().filter_map(session).collect::<Vec<_>>(), [101]);
    queue.finished(&first);
    assert_eq!(queue.take().len(), 10);
}

#[test]
fn small_requests_share_the_entries_of_large_ones_and_pass_none_of_their_own_caller() {
    let queue = ProposalQueue::new(usize::MAX);
    let push = |session, body| queue.push_own(vec![of_session(session, body).0]);
    (0..9)
        .for_each(|_| (1..=32).for_each(|session| [LARGE_BYTES, 10].into_iter().for_each(|body| push(session, body))));
    let mut last_was_large = [false; 33];
    for _ in 0..200 {
        // More than an equal part.
        (0..8).for_each(|_| push(0, 1 << 10));
        let entry = queue.take();
        assert_eq!(entry.iter().filter(|pending| session(pending) == Some(0)).count(), 8);
        for pending in entry.iter().filter(|pending| session(pending) != Some(0)) {
            let was_large = &mut last_was_large[session(pending).expect("a session") as usize];
            *was_large = !*was_large;
            assert_eq!(pending.cost.memory >= LARGE_BYTES, *was_large, "a caller's requests keep their order");
        }
        queue.finished(&entry);
    }
}

#[test]
fn greedy_receivers_have_little_in_flight_unless_they_will_get_little() {
    let in_flight = |messages| {
        let queue = ProposalQueue::new(usize::MAX);
        for session in 1..=9 {
            let (mut pending, _) = PendingRequest::own(Command::Receive(Receive { max: 1_000, ..Receive::default() }));
            pending.request.id = Some(RequestId { session, ..RequestId::default() });
            queue.push_own(vec![pending.expecting(messages)]);
        }
        let first: Vec<_> = (0..9).flat_map(|_| queue.take()).collect();
        queue.finished(&first);
        [first.len(), queue.take().len()]
    };
    assert_eq!([in_flight(1_000), in_flight(1)], [[1, 1], [9, 0]]);
}

#[test]
fn a_flood_of_small_requests_does_not_starve_a_large_one() {
    let queue = ProposalQueue::new(usize::MAX);
    let push = |session, body| queue.push_own(vec![of_session(session, body).0]);
    push(1, 100 << 10);
    let entries = (1..10).find(|_| {
        (0..2 * limits::ENTRY_REQUESTS).for_each(|request| push(2 + request as u64 % 8, 10));
        let entry = queue.take();
        queue.finished(&entry);
        entry.iter().any(|pending| session(pending) == Some(1))
    });
    assert_eq!(entries, Some(1));
}

#[test]
fn many_sessions_of_one_address_neither_shut_out_nor_delay_another_address() {
    let queue = ProposalQueue::new(8 << 20);
    let push = |share, session| {
        let (mut pending, _) = enqueue(CALLER_IN_FLIGHT_BYTES);
        pending.request.id = Some(RequestId { session, share, ..RequestId::default() });
        queue.push(pending, Vec::new).is_ok()
    };
    assert!((1..).take_while(|session| push(1, *session)).count() > 50);
    assert!(push(2, 999));
    let shares: Vec<_> = queue.take().iter().filter_map(|pending| Some(pending.request.id?.share)).collect();
    assert_eq!(shares, [1, 2, 1]);
}

#[test]
fn callers_without_sessions_of_their_own_take_turns_by_address_and_by_connection() {
    // In no session, and in a node's.
    for (session, by_port) in [(0, false), (7, false), (0, true), (7, true)] {
        let queue = ProposalQueue::new(1 << 20);
        for (token_high, caller) in (1..).zip([1, 1, 1, 2]) {
            let (share, port) = if by_port { (1, caller) } else { (caller, 1) };
            let (mut pending, _) = enqueue(64 << 10);
            pending.request.id = Some(RequestId { session, token_high, share, port, ..RequestId::default() });
            queue.push(pending, Vec::new).expect("room");
        }
        let order: Vec<_> = queue.take().iter().filter_map(|pending| Some(pending.request.id?.token_high)).collect();
        assert_eq!(order, [1, 4, 2, 3]);
    }
}

#[test]
fn a_settlement_is_taken_while_enqueues_have_filled_their_class() {
    let queue = ProposalQueue::new(1_000);
    let (first, _first) = enqueue(2_000);
    assert!(queue.push(first, Vec::new).is_ok());
    let (second, _second) = enqueue(10);
    assert!(queue.push(second, Vec::new).is_err());
    let (settles, _settles) = small();
    assert!(queue.push(settles, Vec::new).is_ok());
}

#[test]
fn a_full_queue_gives_the_request_back() {
    let queue = ProposalQueue::new(1_000);
    let (first, _first) = enqueue(2_000);
    assert!(queue.push(first, Vec::new).is_ok(), "the first is taken whatever its size");
    let (second, _second) = enqueue(10);
    let refused = queue.push(second, Vec::new);
    assert!(refused.is_err_and(|bytes| bytes > 2_000));
}

#[test]
fn a_unit_is_not_split_while_it_fits_and_stays_in_order() {
    let queue = ProposalQueue::new(usize::MAX);
    let mut waiting = Vec::new();
    let mut unit = Vec::new();
    for max in 1..=limits::ENTRY_REQUESTS as u32 + 10 {
        let receive = Receive { max: 1, lease_ms: max.into(), ..Receive::default() };
        let (pending, wait) = PendingRequest::own(Command::Receive(receive));
        waiting.push(wait);
        unit.push(pending);
    }
    let (before, _before) = small();
    queue.push_own(vec![before]);
    queue.push_own(unit);
    assert_eq!(queue.take().len(), 1, "what does not fit beside others waits for the next entry");
    assert_eq!(queue.take().len(), limits::ENTRY_REQUESTS);
    assert_eq!(queue.take().len(), 10);
}

#[test]
fn who_withdraws_in_time_is_not_proposed() {
    let queue = ProposalQueue::new(usize::MAX);
    let (gone, gone_waiting) = asked_for();
    let (withdrawn, withdrawn_waiting) = asked_for();
    let (stays, stays_waiting) = asked_for();
    queue.push_own(vec![gone]);
    queue.push_own(vec![withdrawn]);
    queue.push_own(vec![stays]);
    drop(gone_waiting);
    assert!(withdrawn_waiting.cancel_state.withdraw());
    assert_eq!(queue.take().len(), 1);
    assert!(!stays_waiting.cancel_state.withdraw(), "it is on its way");
}

#[test]
fn a_receive_does_not_wait_behind_large_enqueues() {
    let queue = ProposalQueue::new(usize::MAX);
    for _ in 0..2 {
        queue.push(enqueue(300_000).0, || vec![small().0]).expect("room");
    }
    assert_eq!(queue.drain().len(), 3, "only the first enqueue has taken one along");
}

fn taking(max: u32, room: Option<Room>) -> (PendingRequest, ReplyReceiver) {
    let (reply_channel, waiting) = reply_channel();
    let request = Request::anonymous(Command::Receive(Receive { max, auto_ack: true, ..Receive::default() }));
    (PendingRequest::new(request, false, ReplySender { room, ..reply_channel }, None, None), waiting)
}

#[test]
fn an_entry_is_closed_by_what_its_receives_may_ack_at_once() {
    for (max, expected) in [(1, [32, 8]), (10, [9, 9])] {
        let [alone, together] = [(); 2].map(|()| ProposalQueue::new(usize::MAX));
        let (mut all, _waiting): (Vec<_>, Vec<_>) = (0..80).map(|_| taking(max, None)).unzip();
        together.push_own(all.split_off(40));
        all.into_iter().for_each(|pending| alone.push_own(vec![pending]));
        assert_eq!([alone.take().len(), alone.take().len()], expected);
        assert_eq!([together.take().len(), together.take().len()], expected);
    }
}

#[test]
fn with_larger_bodies_an_entry_has_fewer_receives_that_ack_at_once() {
    let queue = ProposalQueue::new(usize::MAX);
    let (senders, _waiting): (Vec<_>, Vec<_>) = (0..20).map(|_| reply_channel()).unzip();
    for sender in senders {
        let sender = ReplySender { body_bytes: 4 << 20, ..sender };
        queue.push_own(vec![PendingRequest::new(taking(1, None).0.request, false, sender, None, None)]);
    }
    assert_eq!(queue.take().len(), 8);
}

#[test]
fn a_receive_without_room_is_withdrawn_unless_it_may_be_in_the_log() {
    let queue = ProposalQueue::new(usize::MAX);
    let with = |has_room: bool| taking(1, Some(TestRoom::with(if has_room { usize::MAX } else { 0 })));
    let (all, waiting): (Vec<_>, Vec<_>) = [false, true, false].into_iter().map(with).unzip();
    assert!(all[2].cancel_state.take());
    queue.push_own(all);
    assert_eq!(queue.take().len(), 2);
    assert_eq!(waiting.iter().map(|one| one.cancel_state.is_withdrawn()).collect::<Vec<_>>(), [true, false, false]);
}

#[test]
fn replies_that_a_follower_has_not_fetched_hold_up_its_other_receives() {
    let (queue, follower) = (ProposalQueue::new(usize::MAX), Arc::<FollowerRoom>::default());
    let proposed = |room: &Room| {
        let (pending, waiting) = taking(1, Some(room.clone()));
        queue.push_own(vec![pending]);
        queue.take().pop().map(|pending| (pending, waiting))
    };
    let [first, second] = [1, 2].map(|call| follower.of_poll(call, std::time::Duration::ZERO));
    let content = Bytes::from(vec![7; 32 << 20]);
    let received = Received { taken: vec![Taken { content, ..Taken::default() }], ..Received::default() };
    let reply = Reply { answered: Some(Answered::Received(received)), ..Reply::default() };
    let (pending, _waiting) = proposed(&first).expect("room");
    assert!(pending.resolve(RequestOutcome::Replied { reply, term: 1 }).is_ok());
    assert!(proposed(&second).is_none());
    drop(first);
    assert!(proposed(&second).is_some());
}
