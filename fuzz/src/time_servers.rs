//! An NTP client, given arbitrary bytes as responses.

use clocks::sync::ntp::{Header, Leap, Packet, Short, Timestamp};
use clocks::sync::synchroniser::{Config, Synchroniser};
use clocks::{Canonical, Duration, Instant, WallTime};

use crate::Bytes;

const SERVERS: usize = 3;
const STEPS_MAX: usize = 300;

/// 14 November 2027, when the local clock showed zero.
const START: WallTime = WallTime::from_micros(1_826_150_400_000_000);

/// Runs the operations in `data` on a client of three servers.
///
/// # Panics
///
/// If a refused response changes the client, its timer spins, or it trusts a response further than
/// it may.
pub fn time_servers(data: &[u8]) {
    play(data);
}

/// Returns how many estimates the client made.
fn play(data: &[u8]) -> usize {
    let mut estimates = 0;
    let mut bytes = Bytes::new(data);
    let config = Config::default();
    let mut client = Synchroniser::<SERVERS>::new(config, [1, 2]);
    let mut questions = [Packet::default(); SERVERS];
    let mut now = Instant::ZERO;
    for _ in 0..STEPS_MAX {
        let Some(step) = bytes.first() else {
            break;
        };
        let server = bytes.below(SERVERS + 1);
        match step % 8 {
            0 => assert_eq!(client.start(now, server).is_ok(), server < SERVERS),
            1 if step > 128 => client.stop(now, server),
            2 if step > 128 => client.handle_unreachable(now, server),
            3 => now = Instant::from_micros(bytes.number(now.as_micros())),
            4 => hear(&mut client, now, server, bytes.take(60)),
            5 | 6 => {
                now = now.saturating_add(Duration::from_micros(bytes.u16().into()));
                let question = questions.get(server).copied().unwrap_or_default();
                let answer = answer(&mut bytes, &question, now);
                hear(&mut client, now, server, &answer.encode());
            }
            _ => {
                now = client.poll_timeout().unwrap_or(now).max(now);
                client.handle_timeout(now);
                assert!(client.poll_timeout().is_none_or(|next| next > now));
            }
        }
        while let Some(transmit) = client.poll_transmit(now) {
            questions[transmit.server] = Packet::from_bytes(&transmit.packet).expect("a packet");
        }
        if let Some(estimate) = client.poll_estimate() {
            assert!(estimate.error <= config.assumptions.error_max);
            estimates += 1;
        }
        // One of each kind for each server, and whether there is an estimate.
        let events = std::iter::from_fn(|| client.poll_event()).take(100);
        assert!(events.count() <= 3 * SERVERS + 1);
    }
    estimates
}

fn hear(client: &mut Synchroniser<SERVERS>, now: Instant, server: usize, datagram: &[u8]) {
    let before = client.clone();
    if client.handle_packet(now, server, datagram).is_err() {
        assert_eq!(*client, before, "nothing changed");
    }
}

/// Mostly what an honest server would say.
fn answer(bytes: &mut Bytes<'_>, question: &Packet, now: Instant) -> Packet {
    let wall = START.saturating_add(now.saturating_since(Instant::ZERO));
    let heard = Timestamp::at(wall);
    let mut answer = Packet {
        header: Header::server(Leap::NoWarning),
        stratum: 2,
        precision: -20,
        origin: question.transmit,
        receive: heard,
        transmit: heard,
        ..Packet::default()
    };
    match bytes.u8() {
        0 => answer.header = Header::server(Leap::Unsynchronised),
        1 => answer.stratum = bytes.u8(),
        2 => (answer.stratum, answer.reference_id) = (0, *b"RATE"),
        3 => (answer.stratum, answer.reference_id) = (0, *b"DENY"),
        4 => answer.origin = Timestamp::from_bits(bytes.number(question.transmit.to_bits())),
        5 => answer.transmit = Timestamp::from_bits(bytes.number(heard.to_bits())),
        6 => answer.precision = i8::from_ne_bytes([bytes.u8()]),
        7 => answer.root_delay = Short::from_bits(bytes.u16().into()),
        8 => answer.root_dispersion = Short::from_bits(bytes.number(0) as u32),
        // Its clock is wrong, by little or by much.
        9..=60 => {
            let shown = Timestamp::at(WallTime::from_micros(bytes.number(wall.as_micros())));
            (answer.receive, answer.transmit) = (shown, shown);
        }
        _ => {}
    }
    answer
}

#[cfg(test)]
mod tests {
    use super::play;

    #[test]
    fn answers_in_the_corpus_are_believed() {
        let estimates = play(&harness::corpus::committed("time_servers")["three-that-agree"]);
        assert!(estimates > 3, "{estimates}");
    }
}
