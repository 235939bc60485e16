//! The simulated network has the faults that a test has asked for.

use super::*;

const TO: NodeId = NodeId::new(2);

/// The times at which the frames in flight arrive.
fn arrivals(network: &mut Network) -> Vec<u64> {
    network.now = u64::MAX - 1;
    std::iter::from_fn(|| network.poll())
        .map(|frame| frame.due)
        .collect()
}

#[test]
fn latencies_fill_their_range_and_losses_and_copies_have_their_shares() {
    for (loss, duplication, expected) in [
        (0.0, 0.0, 1000..=1000),
        (0.25, 0.0, 700..=800),
        (0.0, 0.25, 1200..=1300),
    ] {
        let mut network = Network::new(1);
        network.latency = (10, 13);
        network.loss = loss;
        network.chaos.duplication = duplication;
        (0..1000).for_each(|_| network.send(TO, b"frame"));
        let mut times = arrivals(&mut network);
        assert!(expected.contains(&times.len()), "{}", times.len());
        times.dedup();
        assert_eq!(times, [10, 11, 12, 13]);
    }
}

#[test]
fn frames_queue_on_a_narrow_link_and_both_ends_see_it_advance() {
    let mut network = Network::new(1);
    network.now = 7;
    network.bandwidth = Some(1 << 20);
    for is_busy in [false, true] {
        network.send(TO, &vec![0; 1 << 20]);
        assert_eq!(network.is_busy(TO), is_busy);
    }
    network.send_urgent(TO, b"urgent");

    for (passed, ends) in [
        (49_999, 0),
        (50_000, 2),
        (99_999, 0),
        (100_000, 2),
        (2_000_000, 0),
    ] {
        network.now = 7 + passed;
        assert_eq!(network.poll_contacts().len(), ends, "{passed}");
    }
    assert_eq!((network.backlog(TO), network.next_contact), (0, u64::MAX));
    assert_eq!(arrivals(&mut network), [107, 1_000_107, 2_000_107]);
}
