//! A sealed state changes nothing but its header, and goes on where it was once the seal is lifted.

use ticketrail_core::command::{AddRaftGroup, Command, Commit, Content, Enqueue, PurgeQueue, Receive, SetSeal, Tick};
use ticketrail_core::{Answer, Query, Rejection, View as _, limits, next_due, sealed_at, unseal};

use crate::fair::{Machine, order, queue, start};

fn set(machine: &mut Machine, sealed: bool, seal: u64) -> Option<u64> {
    machine.does(Command::SetSeal(SetSeal { group: 1, sealed, seal }));
    sealed_at(&machine.view).expect("no fault")
}

#[test]
fn a_sealed_state_refuses_changes_and_its_lease_clock_stands_still() {
    let mut machine = Machine::fair();
    machine.define(order("pay", 5_000));
    machine.change("o-1", start());
    set(&mut machine, true, 0);
    let look = |machine: &Machine| {
        let Answer::Clock(clock) = machine.ask(Query::Clock) else { panic!("expected the clocks") };
        (clock, machine.view.scan(&[], &[0xff], limits::PAGE).expect("all records"))
    };
    let (then, before) = look(&machine);
    let enqueue = vec![Enqueue { message: Some(Content::default()), ..Enqueue::default() }];
    let changes = [
        Command::Commit(Commit { queues: vec![queue("jobs")], enqueue, auto_create: true, ..Commit::default() }),
        Command::Receive(Receive { queues: vec![queue("pay")], max: 1, ..Receive::default() }),
        Command::PurgeQueue(PurgeQueue { queue: Some(queue("jobs")) }),
        Command::AddRaftGroup(AddRaftGroup { group: 2, voters: vec![1] }),
        Command::Tick(Tick {}),
    ];
    for change in changes.clone() {
        machine.now += 2_000;
        assert_eq!(machine.propose(change), Err(Rejection::Sealed(Default::default())));
    }
    let (now, after) = look(&machine);
    assert_eq!((now.cluster.0, now.lease), (machine.now, then.lease));
    assert_eq!((after.len(), after.iter().filter(|record| !before.contains(record)).count()), (before.len(), 1));
    assert_eq!(next_due(&machine.view).expect("no fault"), None);

    machine.view.commit(&unseal(&machine.view).expect("no fault"));
    assert!(next_due(&machine.view).expect("no fault").is_some_and(|due| due <= now.cluster));
    for change in changes {
        machine.does(change);
    }
}

#[test]
fn late_commands_of_an_earlier_hand_over_leave_a_seal_alone() {
    let mut machine = Machine::fair();
    let first = set(&mut machine, true, 0).expect("a seal");
    assert_eq!(set(&mut machine, true, 0), Some(first));
    assert_eq!(set(&mut machine, false, first), None);
    let second = set(&mut machine, true, 0);
    assert!(second > Some(first));
    assert_eq!([set(&mut machine, false, first), set(&mut machine, true, first)], [second; 2]);
}
