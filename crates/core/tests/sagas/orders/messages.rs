//! What the messages of a saga carry.

use std::collections::BTreeMap;

use super::*;
use crate::sagas::histories::{cancel, end, is_refused};

#[test]
fn every_message_has_the_headers_and_the_priority_of_the_start() -> Done {
    let headers = BTreeMap::from([("traceparent".to_owned(), "00-ab-cd-01".to_owned())]);
    for (priority, of_step, of_undo) in [(None, 4, 4), (Some(0), 0, 4), (Some(9), 9, 9)] {
        let steps = [each("lines", "input.lines", vec![reserve()]), vec![pay(), signal("approve")]].concat();
        let mut world = defined(definition(steps))?;
        let first = StartSaga { input: ORDER.into(), headers: headers.clone(), priority, ..StartSaga::default() };
        is_refused(&change(&mut world, SagaVerb::Start(StartSaga { priority: Some(10), ..first.clone() }))?, "Invalid");
        change(&mut world, SagaVerb::Start(first.clone()))?;
        // A repeat may differ in both, and changes neither.
        let repeat = StartSaga { headers: BTreeMap::new(), priority: Some(7), ..first };
        let again = change(&mut world, SagaVerb::Start(repeat))?;
        assert!(matches!(&again, SagaOutcome::Started(started) if started.already_started), "{again:?}");
        let steps = [work_off(&mut world, "stock.reserve")?, work_off(&mut world, "payment.hold")?].concat();
        cancel(&mut world)?;
        let undos = [work_off(&mut world, "payment.void")?, work_off(&mut world, "stock.release")?].concat();
        for (deliveries, priority) in [(steps, of_step), (undos, of_undo)] {
            let carried: Vec<_> =
                deliveries.iter().map(|message| (message.priority, &message.content.headers)).collect();
            assert_eq!(carried, [(priority, &headers); 3]);
        }
        end(&world)?;
    }
    Ok(())
}

#[test]
fn an_item_gets_its_own_outputs_and_outer_steps_get_none_of_them() -> Done {
    let outputs = |delivery: &Delivery| -> Vec<String> {
        let outputs = delivery.saga.iter().flat_map(|of| &of.outputs);
        outputs.map(|of| format!("{}: {}", of.step, String::from_utf8_lossy(&of.output))).collect()
    };
    let lines = each("lines", "steps.basket.output", vec![reserve(), step("wrap", "gift.wrap", "")]);
    let mut world = started([vec![step("basket", "basket.read", "")], lines, vec![pay()]].concat(), "not JSON")?;
    answer(&mut world, "basket.read", &acked("[1, [ 2 ]]"))?;
    let reserved = take(&mut world, "stock.reserve", 2)?;
    assert_eq!(reserved[1].content.body, "[ 2 ]");
    settle_all(&mut world, &reserved[..1], &acked("shelf 4"))?;
    settle_all(&mut world, &reserved[1..], &acked("shelf 9"))?;
    assert_eq!(outputs(&work_off(&mut world, "gift.wrap")?[1]), ["basket: [1, [ 2 ]]", "reserve: shelf 9"]);
    let payment = take(&mut world, "payment.hold", 1)?;
    assert_eq!(outputs(&payment[0]), ["basket: [1, [ 2 ]]"]);
    settle_all(&mut world, &payment, &Verdict::Reject(failure("DECLINED")))?;
    let released = work_off(&mut world, "stock.release")?;
    assert_eq!(outputs(&released[0]), ["basket: [1, [ 2 ]]", "reserve: shelf 9", "reserve[1]: shelf 9"]);
    end(&world)
}
