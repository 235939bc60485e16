//! Yours: timestamps that tell which event came first. This clock is a plain counter.

use exercises::clock;

pub(crate) struct Clock {
    count: u64,
}

#[derive(Clone, Debug)]
pub(crate) struct Stamp(u64);

impl clock::Clock for Clock {
    type Stamp = Stamp;

    fn new(_me: usize, _processes: usize) -> Self {
        Self { count: 0 }
    }

    fn tick(&mut self) -> Stamp {
        self.count += 1;
        Stamp(self.count)
    }

    fn receive(&mut self, sent: &Stamp) -> Stamp {
        self.count = self.count.max(sent.0) + 1;
        Stamp(self.count)
    }

    fn is_before(first: &Stamp, second: &Stamp) -> bool {
        first.0 < second.0
    }
}
