//! A sound protocol stays within the limits of a simulation run.

use proof_kit::*;

/// At each start, and then ten times in a timeout, it sends a packet to the nodes `0..TO`.
#[derive(Clone)]
struct Beacon<const NODES: usize, const TO: usize> {
    due: Instant,
}

impl<const NODES: usize, const TO: usize> Process for Beacon<NODES, TO> {
    type Plan = ();
    type Wish = ();
    type Fact = ();

    fn plan(_: &mut Random) -> (usize, ()) {
        (NODES, ())
    }
    fn start(seat: Seat<'_, ()>) -> Self {
        Beacon { due: seat.now }
    }
    fn handle(&mut self, now: Instant, _: Input<'_, ()>, out: &mut Out<()>) {
        if now >= self.due {
            self.due = now.saturating_add(Duration::from_millis(10));
            (0..TO).for_each(|to| out.say(to, &()));
        }
    }
    fn poll_timeout(&self) -> Option<Instant> {
        Some(self.due)
    }
    fn print(&self, _: &mut Print<'_>) {}
    fn words(_: &[u8]) -> String {
        "Hello".into()
    }
}

/// The cluster has recovered after this many events without a fault.
#[derive(Clone, Default)]
struct RecoversAfter<const EVENTS: u64>(u64);

impl<P: Process, const EVENTS: u64> Judge<P> for RecoversAfter<EVENTS> {
    fn laws() -> Vec<Law> {
        Vec::new()
    }
    fn look(&mut self, group: &Group<'_, P>, event: &Event<'_, P>, _: &mut Court) {
        self.0 += u64::from(group.is_calm() && matches!(event, Event::Served(_)));
    }
    fn is_well(&self, _: &Group<'_, P>) -> bool {
        self.0 >= EVENTS
    }
    fn print(&self, _: &mut Print<'_>) {}
}

#[slow]
#[test]
fn a_large_cluster_gets_more_events_for_its_recovery() {
    type Slow = RecoversAfter<60_000>;
    let small = storm::run::<Beacon<3, 3>, Slow>(1, Default::default());
    assert_eq!(small.breach.map(|breach| breach.law), Some("ends"));
    let large = storm::run::<Beacon<13, 13>, Slow>(1, Default::default());
    assert_eq!(large.breach, None);
}

#[test]
fn the_simulation_survives_a_packet_to_a_node_beyond_63() {
    let history = storm::run::<Beacon<3, 70>, RecoversAfter<10>>(1, Default::default());
    assert_eq!(history.breach, None);
}

/// Panics at an immediate restart late in a run.
#[derive(Clone, Default)]
struct NoLateRestart {
    served: u64,
    crashed: Option<(usize, Duration)>,
}

/// Immediate restarts end after 100,000 events, some of which serve a node twice.
const SERVED_MAX: u64 = 150_000;

impl<P: Process> Judge<P> for NoLateRestart {
    fn laws() -> Vec<Law> {
        Vec::new()
    }
    fn look(&mut self, group: &Group<'_, P>, event: &Event<'_, P>, court: &mut Court) {
        let is_late = self.served > SERVED_MAX && !group.is_calm();
        match *event {
            Event::Served(_) => {
                self.served += 1;
                court.meet("served late", is_late.into());
            }
            Event::Crashed(node) => self.crashed = Some((node, group.now())),
            Event::Started(node) => assert!(!is_late || self.crashed != Some((node, group.now()))),
            Event::Asked(..) | Event::Told(..) | Event::Sent(..) => {}
        }
    }
    fn print(&self, _: &mut Print<'_>) {}
}

/// Each restart sends packets, each of which may cause a restart.
#[slow]
#[test]
fn immediate_restarts_end_before_they_use_up_the_events_of_a_run() {
    let is_long = |seed| {
        let history = restarts::run::<Beacon<16, 16>, NoLateRestart>(seed, Default::default());
        assert_eq!(history.breach, None, "seed {seed}");
        (history.court.met().iter()).any(|(case, times)| *case == "served late" && *times > 10_000)
    };
    assert!((1..=200).any(is_long));
}
