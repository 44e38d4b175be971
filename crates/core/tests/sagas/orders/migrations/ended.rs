//! A saga that has ended keeps its version. The dry run says which undos it has missed.

use super::*;

/// The missed undos of `o-1`, each as `step queue unknown output`.
fn missed(world: &mut World, steps: Vec<SagaStep>, with_payloads: bool) -> Result<(Vec<String>, u32), String> {
    let command = request(world.store(definition(steps))?, &["o-1"]);
    let applied = results(world, &command)?.remove(0);
    assert_eq!((applied.outcome(), applied.missed_undos.len(), info(world)?.version), (MigrationOutcome::Ended, 0, 1));
    let result = world.dry_run(&command, with_payloads)?.map_err(|refusal| format!("{refusal:?}"))?.remove(0);
    let mut said: Vec<String> = (result.missed_undos.iter())
        .map(|undo| format!("{} {} {} {}", undo.step, undo.queue, undo.unknown, String::from_utf8_lossy(&undo.output)))
        .collect();
    said.sort();
    Ok((said, result.missed_undos_omitted))
}

#[test]
fn a_compensated_saga_has_missed_the_undos_of_its_done_and_unknown_steps() -> Done {
    let undone = |name: &str| step(name, name, &format!("un{name}"));
    let rest = |step: &dyn Fn(&str) -> SagaStep| {
        vec![reserve(), when("input.total > 100", step("insure")), optional(step("wrap")), step("pack"), step("label")]
    };
    let mut world = paid([vec![without_undo(pay())], rest(&plain)].concat())?;
    do_one(&mut world, RESERVE)?;
    answer(&mut world, "wrap", &rejected())?;
    answer(&mut world, "pack", &unavailable())?;
    cancel(&mut world)?;
    do_one(&mut world, RELEASE)?;
    let target = renumbered([vec![pay()], rest(&undone)].concat());
    assert_eq!(
        missed(&mut world, target.clone(), true)?.0,
        ["pack unpack true ", "pay payment.void false of payment.hold"]
    );
    assert_eq!(missed(&mut world, target, false)?.0, ["pack unpack true ", "pay payment.void false "]);
    Ok(())
}

#[test]
fn a_completed_saga_has_missed_only_the_undos_of_its_steps_in_doubt() -> Done {
    let mut world = paid(vec![without_undo(pay()), without_undo(courier())])?;
    answer(&mut world, "courier.own", &unavailable())?;
    answer(&mut world, "courier.own", &rejected())?;
    assert_eq!(missed(&mut world, vec![pay(), courier()], true)?.0, ["courier courier.cancel true "]);
    Ok(())
}

#[test]
fn each_item_is_listed_or_counted() -> Done {
    let order = |inner| [each("lines", "input", vec![inner]), vec![signal("approve")]].concat();
    for lines in [2, 1_000] {
        let input = format!("{:?}", vec![0; lines]);
        let mut world = World { is_modelled: false, ..started(order(without_undo(reserve())), &input)? };
        while step_info(&world, "approve")?.state == Pending {
            answer(&mut world, RESERVE, &acked("shelf 4"))?;
        }
        cancel(&mut world)?;
        let (listed, omitted) = missed(&mut world, renumbered(order(reserve())), true)?;
        assert_eq!(listed.len() + omitted as usize, lines);
        assert!(
            !listed.is_empty() && listed.iter().all(|undo| undo.ends_with("] stock.release false shelf 4")),
            "{listed:?}"
        );
    }
    Ok(())
}

#[test]
fn a_saga_that_was_cancelled_before_its_start_has_missed_nothing() -> Done {
    let mut world = defined(definition(vec![without_undo(pay())]))?;
    cancel(&mut world)?;
    assert_eq!(missed(&mut world, vec![pay()], true)?, (vec![], 0));
    Ok(())
}
