//! What an idle group sends while one member is cut off in one or both directions.

use pbft_core::Message;

use crate::W;
use crate::stage::{ALL, Filter, Stage, request};

const DEAD: Filter<'static> = &|from, to, _| from != 3 && to != 3;
const ONLY_HEARS: Filter<'static> = &|from, _, _| from != 3;
const ONLY_HEARD: Filter<'static> = &|_, to, _| to != 3;

/// Orders this many commands, and restarts member 3, so that it asks the others what it lacks.
fn idle_group(commands: u64, links: Filter<'_>) -> Stage {
    let mut stage = Stage::new(None);
    for number in 1..=commands {
        stage.ask(request(0, number, "a"), &[0]);
        stage.run(links);
    }
    stage.restart(3);
    stage
}

/// The bytes that the group sends in a second, once it has had two to settle. All must be statuses.
fn count(stage: &mut Stage, links: Filter<'_>) -> usize {
    stage.wait(2_000, links);
    stage.sent.clear();
    stage.wait(1_000, links);
    assert_eq!(
        stage.count(|it| !matches!(it.message(), Message::Status(_))),
        0
    );
    stage.sent.iter().map(Vec::len).sum()
}

#[test]
fn idle_traffic_does_not_grow_with_what_a_member_lacks() {
    for links in [DEAD, ONLY_HEARS, ONLY_HEARD] {
        let bytes = [1, W as u64 - 1, 2 * W as u64 + 1].map(|commands| {
            let mut stage = idle_group(commands, links);
            let bytes = count(&mut stage, links);
            stage.wait(500, ALL);
            assert_eq!(stage.counts(), [commands; 4]);
            bytes
        });
        assert_eq!(bytes, [bytes[0]; 3]);
    }
}

#[test]
fn member_that_hears_nothing_is_not_sent_the_new_view_again_and_again() {
    let mut stage = idle_group(1, ONLY_HEARD);
    stage.suspect(&[0, 1, 2]);
    assert!(count(&mut stage, ONLY_HEARD) > 0);
    assert_eq!(stage.views(), [1, 1, 1, 0]);
    stage.wait(500, ALL);
    assert_eq!((stage.views(), stage.counts()), (vec![1; 4], vec![1; 4]));
}

#[test]
fn member_asks_for_what_it_lacks_until_four_ticks_have_gone_unanswered() {
    for lost_ticks in 1..=3 {
        let mut stage = idle_group(1, DEAD);
        stage.wait(lost_ticks * 100, DEAD);
        // Only questions leave member 3, so the repair takes no more than a question and its reply.
        stage.wait(100, &|from, _, it| {
            from != 3 || matches!(it, Message::Status(it) if it.is_question)
        });
        assert_eq!(stage.counts(), [1; 4], "{lost_ticks}");
    }
}
