//! Warnings about keys that would not work as meant.

use super::{run, with_file};
use crate::server::{Ran, Server};

#[track_caller]
fn is_calm(ran: Ran) {
    let said = ran.ends(0).stderr;
    assert!(!said.contains("warning"), "{said}");
}

#[test]
fn a_queue_that_one_key_can_fill_is_pointed_out() {
    let server = Server::start(&[]);
    let warning = "warning: one key can fill";
    run(&server, "queue create labels --key-by group").ends(0).says(warning);
    is_calm(run(&server, "queue update labels --key-max-depth 100"));
    with_file(&server, "apply --dry-run", "queues: {labels: {max_depth: 50}}").ends(0).says(warning);
    run(&server, "queue update labels --max-depth 100").ends(0).says(warning);
    is_calm(run(&server, "queue create endless --key-by group --max-depth 0"));
    run(&server, "namespace set default --key-by group").ends(0).says(warning);
    with_file(&server, "apply --dry-run", "queues: {mail: {}}").ends(0).says("fill queue default/mail");
}

#[test]
fn a_rule_that_outlives_key_by_is_pointed_out() {
    let server = Server::start(&[]);
    let warning = "its rule limits the whole queue";
    with_file(&server, "apply --yes", "queues: {labels: {key_by: group, keys: {'': {rate: 2}, a: {rate: 1}}}}").ends(0);
    with_file(&server, "apply --dry-run", "queues: {labels: {key_by: ''}}")
        .ends(0)
        .says(warning)
        .says("to no new message");
    let pruned = with_file(&server, "apply --dry-run --prune", "queues: {labels: {key_by: '', keys: {}}}").ends(0);
    assert!(!pruned.stderr.contains(warning), "{}", pruned.stderr);
    run(&server, "queue update labels --key-by ''").ends(0).says(warning);
    run(&server, "queue key pause labels ''").ends(0).says("its pause stops the whole queue");
}

#[test]
fn undos_steps_and_schedules_that_lose_their_key_are_pointed_out() {
    let server = Server::start(&[]);
    let saga = "{saga: order, deadline: 1h, steps: [{name: print, queue: labels, undo: shred}]}";
    let both =
        || [server.rail_with(&["saga", "apply", "-", "--dry-run"], saga), with_file(&server, "apply --dry-run", saga)];
    run(&server, "queue create labels --key-by tag:seller --key-max-depth 9").ends(0);
    for ran in both() {
        ran.ends(0).says("of step print share the empty key").says("the key of the undo of step print is ignored");
    }
    run(&server, "queue update labels --key-by header:seller").ends(0);
    run(&server, "namespace set default --key-by header:seller").ends(0);
    both().into_iter().for_each(is_calm);

    with_file(&server, "apply --yes", saga).ends(0);
    for (file, warning) in [
        ("queues: {labels: {key_by: group}}", "saga default/order: warning: all messages of step print"),
        ("schedules: {s: {expression: '@daily', queue: labels}}", "they have no header:seller"),
        ("schedules: {s: {expression: '@daily', saga: order}}", "a scheduled saga has no headers"),
    ] {
        with_file(&server, "apply --dry-run", file).ends(0).says(warning);
    }
}
