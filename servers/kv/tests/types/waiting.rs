//! Clients that wait for entries.

use std::time::{Duration, Instant};

use super::{push, say, show, wait_until};
use crate::support::{Client, Node, for_both, wait_for};

for_both! {
    #[slow] a_reader_waits_for_what_comes_after_its_request;
    #[slow] one_entry_goes_to_one_of_many_consumers_and_none_to_one_that_has_gone;
}

/// A client whose request has arrived: it came in one piece with one that is answered.
pub(super) fn waiter(node: &Node, requests: &str) -> Client {
    let mut client = node.connect();
    push(&mut client, &format!("PING, {requests}"));
    assert_eq!(client.answer(), "+PONG");
    client
}

fn a_reader_waits_for_what_comes_after_its_request(protocol: &str) {
    let mut node = Node::alone(protocol);
    let mut writer = node.connect();
    say(&mut writer, "XADD s 1 old 1");
    assert_eq!(
        say(&mut writer, "XREAD BLOCK 0 STREAMS s 0"),
        "[[s [[1-0 [old 1]]]]]"
    );
    let start = Instant::now();
    assert_eq!(say(&mut writer, "XREAD BLOCK 30 STREAMS s $"), "null");
    assert!(start.elapsed() >= Duration::from_millis(30));

    // What it wrote before is not new, and what it asks afterwards waits too.
    let mut reader = waiter(
        &node,
        "XADD s 2 own 1, XREAD BLOCK 0 STREAMS none s $ $, XLEN s",
    );
    assert_eq!(reader.answer(), "2-0");
    say(&mut writer, "XDEL s 1");
    assert!(!reader.is_answered_within(Duration::from_millis(20)));
    say(&mut writer, "XADD s 3 new 1");
    assert_eq!(reader.answer_as(show), "[[s [[3-0 [new 1]]]]]");
    assert_eq!(reader.answer(), ":2");

    say(&mut writer, "XGROUP CREATE s g $");
    let mut consumer = waiter(&node, "XREADGROUP GROUP g ann BLOCK 0 STREAMS s >");
    say(&mut writer, "XGROUP DESTROY s g");
    assert!(consumer.answer().starts_with("-NOGROUP"));

    let mut reader = waiter(&node, "XREAD BLOCK 0 STREAMS s $");
    node.end();
    assert_eq!(reader.answer(), "null", "it does not hold up the end");
}

fn one_entry_goes_to_one_of_many_consumers_and_none_to_one_that_has_gone(protocol: &str) {
    const CONSUMERS: usize = 20;
    let node = Node::alone(protocol);
    let mut writer = node.connect();
    say(&mut writer, "XGROUP CREATE s g $ MKSTREAM");
    let read = |name: &str| format!("XREADGROUP GROUP g {name} COUNT 1 BLOCK 0 STREAMS s >");
    drop(waiter(&node, &read("gone")));
    wait_for("it to be gone", || {
        (say(&mut writer, "CLIENT LIST").lines().count() == 1).then_some(())
    });
    let consumers = (0..CONSUMERS).map(|number| waiter(&node, &read(&format!("c{number}"))));
    let mut consumers: Vec<Client> = consumers.collect();
    wait_until(
        &mut writer,
        "XINFO GROUPS s",
        &format!("consumers :{}", CONSUMERS + 1),
    );

    // Each read that enters the log is noted as the time at which its consumer was seen.
    let seen = |writer: &mut Client| -> Vec<String> {
        let info = say(writer, "XINFO STREAM s FULL");
        let times = info.split("seen-time ").skip(1);
        times
            .map(|rest| rest.split(' ').next().unwrap().to_owned())
            .collect()
    };
    let before = seen(&mut writer);
    std::thread::sleep(Duration::from_millis(5));
    say(&mut writer, "XADD s 1 a 1");
    wait_until(&mut writer, "XPENDING s g", "[:1 ");
    let after = seen(&mut writer);
    let asked = before
        .iter()
        .zip(&after)
        .filter(|(one, other)| one != other);
    assert_eq!(asked.count(), 1, "the others have cost the log nothing");

    let rest: Vec<String> = (2..=CONSUMERS)
        .map(|id| format!("XADD s {id} a 1"))
        .collect();
    push(&mut writer, &rest.join(", "));
    let mut got: Vec<String> = consumers.iter_mut().map(Client::answer).collect();
    got.sort_by_key(|reply| (reply.len(), reply.clone()));
    let expected = (1..=CONSUMERS).map(|id| format!("s\n{id}-0\na\n1"));
    assert_eq!(got, expected.collect::<Vec<_>>());
}
