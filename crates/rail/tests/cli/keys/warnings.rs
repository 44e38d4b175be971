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
    with_file(&server, "apply --dry-run", "queues: {labels: {key_by: none}}")
        .ends(0)
        .says(warning)
        .says("to no new message");
    let pruned = with_file(&server, "apply --dry-run --prune", "queues: {labels: {key_by: none, keys: {}}}").ends(0);
    assert!(!pruned.stderr.contains(warning), "{}", pruned.stderr);
    run(&server, "queue update labels --key-by none").ends(0).says(warning);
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

#[test]
fn a_queue_without_the_keys_of_its_namespace_is_pointed_out_even_if_nothing_changes() {
    let server = Server::start(&[]);
    let saga = "{saga: order, deadline: 1h, steps: [{name: print, queue: labels}]}";
    let warning = "queue labels has no key_by, although its namespace has one";
    run(&server, "queue create labels").ends(0);
    run(&server, "namespace set default --key-by header:seller").ends(0);
    server.rail_with(&["saga", "apply", "-"], saga).ends(0).says(warning);
    for file in [saga, "queues: {labels: {}}"] {
        with_file(&server, "apply --yes", file).ends(0).says("nothing to change").says(warning);
    }
}

#[test]
fn a_key_from_the_output_of_an_inner_step_is_pointed_out() {
    let server = Server::start(&[]);
    let saga = "{saga: order, deadline: 1h, steps: [{name: first, queue: a}, \
                {name: lines, each: input.lines, steps: [{name: a, queue: a}, {name: b, queue: b, key: FROM.seller}]}]}";
    let apply = |from: &str| with_file(&server, "apply --dry-run", &saga.replace("FROM", from));
    run(&server, "namespace set default --key-by header:seller").ends(0);
    apply("steps.a.output").ends(0).says("the key of step b reads an inner step's output");
    is_calm(apply("steps.first.output"));
    is_calm(apply("item"));
}
