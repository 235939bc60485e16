//! The LoRa transceiver, over the real radio driver and a chip whose events the test scripts.

use std::assert_matches;
use std::pin::pin;

use harness::link_devices::lora_chip::{self, Chip, Time};
use links::lora::Lora;
use links::transports::airtime::{Modulation, SpreadingFactor};
use links::transports::duty_cycle::DutyCycle;
use links::transports::radio;
use links::{Addressed, Duration, Error, Instant, Timer, Transceiver};

use crate::executor::{Executor, id, poll_once};

const MODULATION: Modulation = Modulation::usual(SpreadingFactor::Sf7);

fn start(node: u64, per_mille: u16) -> (Lora<Chip, Chip, Time>, Chip) {
    let duty_cycle = DutyCycle::per_mille(per_mille).after_silent_hour();
    lora_chip::start(id(node), MODULATION, duty_cycle)
}

/// The clock goes on through the resets, as a real-time clock does.
#[test]
fn a_board_in_a_reset_loop_keeps_to_one_percent() {
    let mut executor = Executor::new();
    let (begin, mut frames) = (Time.now(), 0);
    for _ in 0..20 {
        let (mut lora, _) = lora_chip::start(id(1), MODULATION, DutyCycle::per_mille(10));
        for _ in 0..30 {
            frames += u64::from(executor.finish(lora.transmit(&[1; 30])).is_ok());
            executor.step(1_000_000);
        }
    }
    let allowed = Time.now().saturating_since(begin).saturating_div(100);
    let used = MODULATION.airtime(30).saturating_mul(frames);
    assert!(
        allowed.saturating_div(2) < used && used <= allowed,
        "{used:?}"
    );
}

#[test]
fn after_a_start_a_frame_waits_at_most_a_hundred_times_its_airtime() {
    let mut executor = Executor::new();
    executor.step(7_200_000_000);
    let (mut lora, _) = lora_chip::start(id(1), MODULATION, DutyCycle::per_mille(10));
    for bytes in [20, 255, 1, 64] {
        // A refused longer frame does not delay this one.
        assert!(executor.finish(lora.transmit(&[1; 255])).is_err());
        let frame = vec![1; bytes];
        let Err(Error::DutyCycle { until }) = executor.finish(lora.transmit(&frame)) else {
            panic!("{bytes} bytes are sent without airtime");
        };
        let wait = until.saturating_since(Time.now());
        assert!(wait <= MODULATION.airtime(bytes).saturating_mul(100));
        executor.step(wait.as_micros());
        assert_eq!(executor.finish(lora.transmit(&frame)), Ok(()));
    }
}

#[slow]
#[test]
fn a_board_that_never_stops_sending_keeps_to_one_percent_of_every_hour() {
    let mut executor = Executor::new();
    let (mut lora, chip) = start(1, 10);
    let mut refused = 0;
    while Time.now().as_micros() < 2 * 3_600_000_000 {
        if let Err(error) = executor.finish(lora.transmit(&[1; 255])) {
            assert_matches!(error, Error::DutyCycle { until } if until > Time.now());
            refused += 1;
        }
        executor.step(10_000_000);
    }
    let starts: Vec<_> = chip.0.borrow().sent.iter().map(|sent| sent.0).collect();
    let in_hour = |from: &Instant| {
        let hour = *from..from.saturating_add(Duration::from_secs(3_600));
        starts.iter().filter(|start| hour.contains(start)).count() as u64
    };
    let most = MODULATION
        .airtime(255)
        .saturating_mul(starts.iter().map(in_hour).max().unwrap());
    assert!(
        (35_000..=36_000).contains(&most.as_millis()) && refused > 0,
        "{most:?}"
    );
    assert!(starts.len() > 170, "the share comes back");
    let silent = Addressed::<_, 255>::new(start(1, 0).0, id(1));
    assert_eq!(silent.err(), Some(Error::TooLong { bytes_max: 0 }));
}

#[test]
fn frames_that_arrive_while_the_sender_waits_for_the_channel_are_kept() {
    let mut executor = Executor::new();
    let (mut lora, chip) = start(1, 10);
    chip.0.borrow_mut().is_channel_busy = true;
    {
        let mut transmit = pin!(lora.transmit(b"mine"));
        for (frame, flags) in [(&b"one"[..], 0x50), (b"damaged", 0x70), (b"three", 0x50)] {
            chip.hear(frame, flags);
            for _ in 0..100 {
                assert!(poll_once(transmit.as_mut()).is_pending());
                executor.step(1_000);
            }
        }
        assert!(chip.0.borrow().sent.is_empty());
        chip.0.borrow_mut().is_channel_busy = false;
        executor.finish(transmit).unwrap();
    }
    assert_eq!(chip.0.borrow().sent[0].1, b"mine");
    let mut buffer = [0; 5];
    assert_eq!(executor.finish(lora.receive(&mut buffer)), Ok(3));
    assert_eq!(executor.finish(lora.receive(&mut buffer)), Ok(5));
    assert_eq!((&buffer, lora.dropped()), (b"three", 1));

    chip.hear(b"four", 0x50);
    assert!(poll_once(lora.receive(&mut buffer)).is_pending());
    assert_eq!(executor.finish(lora.receive(&mut buffer)), Ok(4));
}

#[test]
fn a_frame_on_the_air_is_finished_after_its_transmit_is_cancelled() {
    let mut executor = Executor::new();
    let (mut lora, chip) = start(1, 10);
    {
        let mut transmit = pin!(lora.transmit(&[1; 255]));
        while chip.0.borrow().sent.is_empty() {
            assert!(poll_once(transmit.as_mut()).is_pending());
            executor.step(1_000);
        }
    }
    executor.finish(lora.transmit(b"next")).unwrap();
    assert_eq!(chip.0.borrow().sent.len(), 2);
}

#[test]
fn nodes_that_begin_together_mostly_send_in_different_slots() {
    let mut executor = Executor::new();
    let waits = [1, 2].map(|node| {
        let (mut lora, chip) = start(node, 10);
        [(); 32].map(|()| {
            let begin = Time.now();
            executor.finish(lora.transmit(b"x")).unwrap();
            chip.0
                .borrow()
                .sent
                .last()
                .unwrap()
                .0
                .saturating_since(begin)
        })
    });
    let same = (0..32).filter(|at| waits[0][*at] == waits[1][*at]).count();
    assert!(same <= 6, "{same}");
}

#[test]
fn a_jammed_channel_and_a_hung_chip_are_errors() {
    let mut executor = Executor::new();
    let (mut lora, chip) = start(1, 10);
    chip.0.borrow_mut().is_channel_busy = true;
    assert_eq!(executor.finish(lora.transmit(b"x")), Err(Error::Busy));
    chip.0.borrow_mut().is_channel_busy = false;
    chip.0.borrow_mut().is_hung = true;
    let hung = Err(Error::Driver(radio::Error::Unresponsive));
    assert_eq!(executor.finish(lora.transmit(b"x")), hung);
}
