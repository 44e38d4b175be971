use bytes::Bytes;

use super::*;

#[test]
fn an_answer_counts_until_its_bytes_are_gone() {
    let memory = Memory::new(2);
    let (share, outbox) = (memory.share(None), Outbox::default());
    outbox.put(share.hold(limits::UNSENT_BYTES).expect("room"));
    assert!(share.hold(1).is_none(), "it has not been sent");
    assert!(memory.share(None).hold(1).is_some(), "others have their own");
    let bytes = outbox.sending(Bytes::from_static(b"answer"));
    let part = bytes.slice(1..3);
    drop(bytes);
    assert_eq!(memory.unsent_bytes(), limits::UNSENT_BYTES, "a part is still to be sent");
    drop(part);
    assert_eq!(memory.unsent_bytes(), 0);
    assert!(share.has_room());
}

#[test]
fn many_connections_that_do_not_read_leave_room_for_small_answers_and_for_other_addresses() {
    let memory = Memory::default();
    let hold = |host: u8, bytes| memory.share(Some([10, 0, 0, host].into())).hold(bytes);
    let unread: Vec<_> = (0..1_000).filter_map(|_| hold(1, 4 << 20)).collect();
    assert_eq!((unread.len(), memory.unsent_bytes()), (96, 384 << 20));
    assert!(hold(1, limits::SMALL_ANSWER_BYTES).is_some() && hold(2, 4 << 20).is_some());
    assert_eq!([1, 2].map(|host| memory.share(Some([10, 0, 0, host].into())).fits(usize::MAX)), [false, true]);
}

#[test]
fn neither_many_connections_nor_many_addresses_get_large_answers_without_end() {
    let memory = Memory::default();
    memory.observe(512 << 20, 0);
    let take = |host: u8| {
        let share = memory.share(Some([10, 0, 0, host].into()));
        share.hold(4 << 20)
    };
    let of_one: Vec<_> = (0..200).filter_map(|_| take(0)).collect();
    assert_eq!(memory.unsent_bytes(), 48 << 20);
    let of_others: Vec<_> = (1..200).filter_map(take).collect();
    assert_eq!((of_one.len(), of_others.len(), memory.unsent_bytes()), (12, 24, 144 << 20));
}

#[tokio::test(start_paused = true)]
async fn a_call_waits_for_a_client_that_reads_and_is_refused_otherwise() {
    let (share, mut request) = (Share::default(), Request::new(()));
    request.set_timeout(Duration::from_secs(10));
    let held = share.hold(limits::UNSENT_BYTES).expect("room");
    assert!(share.check(&mut request, Instant::now).await.is_err());
    let mut checking = Box::pin(share.check(&mut request, Instant::now));
    assert!(futures::poll!(&mut checking).is_pending());
    tokio::time::advance(Duration::from_secs(3)).await;
    drop(held);
    assert!(checking.await.is_ok());
    assert_eq!(call::timeout(request.metadata()), Duration::from_millis(6_900), "expected the wait to count");
}

#[tokio::test]
async fn room_is_told() {
    let share = Share::default();
    let held = share.hold(limits::UNSENT_BYTES).expect("room");
    let waiting = tokio::spawn({
        let share = share.clone();
        async move { share.room().await }
    });
    tokio::task::yield_now().await;
    assert!(!waiting.is_finished());
    drop(held);
    waiting.await.expect("told");
}

#[test]
fn one_address_leaves_places_for_others() {
    let memory = Memory::new(4);
    let [greedy, other] = [1, 2].map(|last| Some(IpAddr::from([10, 0, 0, last])));
    let (first, second) = (memory.share(greedy), memory.share(greedy));
    let waiting: Vec<_> =
        (0..limits::PARTIAL_CALLS_OF_ADDRESS).map(|_| first.wait(Class::Entering).expect("room")).collect();
    let modest: Vec<_> =
        (0..limits::PARTIAL_CALLS_MODEST).map(|_| second.wait(Class::Entering).expect("room")).collect();
    let receives = [&first, &first, &second].map(|share| share.receive().expect("room"));
    assert!(
        second.wait(Class::Entering).is_none() && second.receive().is_none(),
        "it has another connection, but one address"
    );
    assert!(memory.share(other).wait(Class::Entering).is_some() && memory.share(other).receive().is_some());
    drop((waiting, modest, receives));
    assert!(second.wait(Class::Entering).is_some() && second.receive().is_some());
    drop((first, second));
    assert!(memory.0.requesters.lock().is_empty(), "no address is kept without a connection");
}

#[test]
fn a_network_of_ipv6_is_one_address_and_an_identity_goes_before_it() {
    let memory = Memory::new(2);
    let from = |address: &str| memory.share(Some(address.parse().expect("an address")));
    let (proxy, neighbour, far) = (from("2001:db8::1"), from("2001:db8::2"), from("10.0.0.1"));
    let _stranger = proxy.receive().expect("room");
    assert!(neighbour.receive().is_none() && far.receive().is_some());
    let _kitchen = proxy.for_identity("kitchen").receive().expect("room, although its address has none");
    assert!(far.for_identity("kitchen").receive().is_none(), "it is the same from another address");
    assert!(proxy.for_identity("bar").receive().is_some());
    assert_eq!(memory.0.requesters.lock().len(), 3, "two addresses, and the identity that has a call");
}

#[test]
fn a_modest_connection_finds_room_that_greedy_ones_have_used_up() {
    let memory = Memory::default();
    let begin = |host: u8, bytes| {
        let mut partial = memory.share(Some([10, 0, 0, host].into())).wait(Class::Entering)?;
        partial.grow(bytes, Class::Entering).then_some(partial)
    };
    let until_refused = |host, bytes| std::iter::from_fn(|| begin(host, bytes)).collect::<Vec<_>>();
    let first = until_refused(1, limits::PARTIAL_BYTES);
    assert_eq!(memory.partial_bytes(), limits::PARTIAL_BYTES_ALL / 2, "the share of one address");
    let second = until_refused(2, limits::PARTIAL_BYTES);
    assert!(begin(3, limits::PARTIAL_BYTES_MODEST + 1).is_none());
    let modest = [1, 3, 4].map(|host| until_refused(host, limits::PARTIAL_BYTES_MODEST));
    assert!(!modest[0].is_empty() && !modest[1].is_empty());
    assert_eq!(memory.partial_bytes(), limits::PARTIAL_BYTES_ALL / 2 * 3);
    drop((first, second, modest));
    assert_eq!(until_refused(1, 0).len(), limits::PARTIAL_CALLS_OF_ADDRESS / 2 * 3);
    assert_eq!(memory.partial_bytes(), 0);
}

#[test]
fn requests_in_part_are_bounded_for_each_connection() {
    let memory = Memory::new(2);
    let share = memory.share(None);
    let mut waiting: Vec<_> =
        (0..limits::PARTIAL_CALLS_OF_ADDRESS).map(|_| share.wait(Class::Entering).expect("room")).collect();
    assert!(share.wait(Class::Entering).is_none());
    let first = &mut waiting[0];
    assert!(first.grow(limits::PARTIAL_BYTES, Class::Entering) && !first.grow(1, Class::Entering));
    assert_eq!(memory.partial_bytes(), limits::PARTIAL_BYTES);
    drop(waiting);
    assert_eq!(memory.partial_bytes(), 0);
    assert!(
        share.wait(Class::Entering).is_some_and(|mut partial| partial.grow(limits::PARTIAL_BYTES, Class::Entering))
    );
}

#[test]
fn a_limit_on_the_node_bounds_all_buffers_and_can_change() {
    let memory = Memory::default();
    let share = |host: u8| memory.share(Some([10, 0, 0, host].into()));
    let all_that_fits = || {
        let hosts = || (1..=20).flat_map(|host| [host; 200]);
        let partial: Vec<_> = hosts().filter_map(|host| share(host).partial(1 << 20).ok()).collect();
        let charged: Vec<_> = hosts().filter_map(|host| share(host).charge(1 << 20, Class::Entering)).collect();
        let unsent: Vec<_> = hosts().filter_map(|host| share(host).hold(1 << 20)).collect();
        [partial.len(), charged.len(), unsent.len()]
    };
    // Two or four clients use up the room for answers. Each of the others has read everything, and so gets one more.
    for (limit_mib, used_mib, mib) in
        [(1_024, 100, [96, 64, 192 + 18]), (1_024, 800, [48, 32, 96 + 18]), (4_096, 800, [384, 256, 768 + 16])]
    {
        memory.observe(limit_mib << 20, used_mib << 20);
        assert_eq!(all_that_fits(), mib, "{used_mib} of {limit_mib} MiB");
    }
}

#[test]
fn short_memory_stops_first_the_heavy_connections_and_then_the_heavy_clients() {
    let memory = Memory::default();
    let share = |host: u8| memory.share(Some([10, 0, 0, host].into()));
    let heavy = share(1);
    let _held: Vec<_> =
        (0..FEW_CALLS).map(|_| (heavy.receive(), heavy.open_stream(), heavy.wait(Class::Entering))).collect();
    let gets = |share: &Share| {
        [share.receive().is_some(), share.open_stream().is_some(), share.wait(Class::Entering).is_some()]
    };
    for (used, expected) in [(5, [true; 3]), (6, [false, true, true]), (7, [false, false, true]), (5, [true; 3])] {
        memory.observe(8 << 30, used << 30);
        assert_eq!([&heavy, &share(1), &share(2)].map(gets), expected.map(|gets| [gets; 3]), "{used} of 8 GiB");
    }
}

#[test]
fn many_clients_together_add_few_calls_to_a_node_that_is_nearly_full() {
    let memory = Memory::default();
    memory.observe(8 << 30, 7 << 30);
    let shares: Vec<_> = (1..=128).map(|host| memory.share(Some([10, 0, 0, host].into()))).collect();
    let polls: Vec<_> = shares.iter().flat_map(|share| (0..1_000).map_while(|_| share.receive())).collect();
    assert_eq!(polls.len(), FEW_CALLS);
}

#[test]
fn small_answers_on_many_connections_cost_no_other_client_its_room() {
    let memory = Memory::default();
    memory.observe(512 << 20, 0);
    let connect = |host| memory.share(Some([10, 0, 0, host].into()));
    let unread: Vec<_> = (0..3_200).map(|_| connect(1).hold(limits::SMALL_ANSWER_BYTES)).collect();
    assert_eq!(memory.unsent_bytes(), 200 << 20);
    assert_eq!([1, 2].map(|host| connect(host).fits(usize::MAX)), [false, true]);
    drop(unread);
    assert_eq!(memory.unsent_bytes(), 0);
}

#[test]
fn after_the_limit_is_lowered_one_client_does_not_hold_the_room_of_all() {
    let memory = Memory::default();
    memory.observe(4 << 30, 0);
    let connect = |host| memory.share(Some([10, 0, 0, host].into()));
    let _unread: Vec<_> = (0..900).map_while(|_| connect(1).hold(1 << 20)).collect();
    memory.observe(768 << 20, 450 << 20);
    assert_eq!(memory.unsent_bytes(), 384 << 20);
    assert_eq!([1, 2].map(|host| connect(host).fits(usize::MAX)), [false, true]);
}
