use core::time::Duration;

use hashring::balance::{
    Balancer, Caution, InFlight, Least, Outcome, PeakLatency, Policy, SmoothRoundRobin, TwoChoices,
};
use hashring::{Key, Weighted};

/// Five nodes with the weights 1 to 5. A request takes as many milliseconds as its node has in its name, and ends when the
/// next but one has been sent.
fn picks<P: Policy<u32>>(policy: P) -> [u32; 12] {
    let mut balancer = Balancer::<u32, P, 5>::new(policy, Caution::default());
    for node in 1..=5 {
        let _ = balancer.insert(Weighted::new(node, node), Duration::ZERO);
    }
    let mut now = Duration::ZERO;
    let (mut last, mut last_but_one) = (None, None);
    [(); 12].map(|()| {
        let Some(request) = balancer.pick(now, Key::at(0)) else {
            return 0;
        };
        let node = request.node();
        now += Duration::from_millis(node.into());
        if let Some(over) = last_but_one.take() {
            balancer.end(over, now, Outcome::Answered);
        }
        last_but_one = last.replace(request);
        node
    })
}

pub(super) fn hold() -> bool {
    let latency = PeakLatency::new(Duration::from_millis(20));
    picks(SmoothRoundRobin::default()) == [5, 4, 3, 2, 5, 4, 1, 5, 3, 4, 5, 2]
        && picks(Least::new(InFlight)) == [5, 4, 3, 5, 4, 3, 5, 4, 3, 5, 4, 3]
        && picks(TwoChoices::new(latency, 1)) == [3, 4, 5, 3, 3, 4, 5, 1, 2, 4, 3, 4]
}
