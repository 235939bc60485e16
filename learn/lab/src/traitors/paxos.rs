//! Loyal generals that run Paxos. The commander proposes two values in one ballot, and tells each general that its value is chosen.

use paxos_core::clocks::{Duration, Instant};
use paxos_core::synod::{Memory, Message, Synod, Vote};
use paxos_core::{Ballot, Epoch};
use quorum::Member;

use super::camp::{Camp, Outcome};
use super::picture::Picture;
use crate::nodes::paxos_config;

pub(super) fn run(camp: Camp) -> Outcome {
    let (count, now) = (camp.generals.into(), Instant::ZERO);
    let ballot = Ballot::first(Epoch::FIRST, Member::FIRST);
    let mut picture = Picture::new(camp.title, camp.generals);
    let general = |me| {
        let config = paxos_config(me, count, Duration::from_secs(1));
        Synod::restore(config, Memory::BLANK, 0, now)
    };
    let mut generals: Vec<_> = (0..count).map(general).collect();
    for (micros, kind) in [(0, "accept"), (20_000, "chosen")] {
        for me in camp.loyal() {
            let (lane, value) = (usize::from(me), camp.told(me));
            picture.arrow(micros, 0, lane, &format!("{kind} {value}"));
            let message = if micros == 0 {
                Message::Accept(Vote { ballot, value })
            } else {
                Message::Chosen { value }
            };
            let general = &mut generals[lane];
            general
                .handle_message(now, Member::FIRST, message)
                .expect("it looks honest");
            if let Some(ticket) = general.poll_persist().map(|write| write.into_ticket()) {
                general
                    .handle_persisted(now, &ticket)
                    .expect("its own ticket");
            }
            if let Some(order) = general.chosen() {
                picture.acts(lane, order);
            }
        }
    }
    let orders = camp
        .loyal()
        .map(|me| generals[usize::from(me)].chosen().copied());
    Outcome::new(orders.collect(), picture)
}
