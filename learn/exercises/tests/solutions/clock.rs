//! A vector clock: how many events of each process it knows of.

use exercises::clock;

pub(crate) struct Clock {
    me: usize,
    known: Vec<u64>,
}

impl clock::Clock for Clock {
    type Stamp = Vec<u64>;

    fn new(me: usize, processes: usize) -> Self {
        let known = vec![0; processes];
        Self { me, known }
    }

    fn tick(&mut self) -> Vec<u64> {
        self.known[self.me] += 1;
        self.known.clone()
    }

    fn receive(&mut self, sent: &Vec<u64>) -> Vec<u64> {
        for (known, told) in self.known.iter_mut().zip(sent) {
            *known = (*known).max(*told);
        }
        self.tick()
    }

    fn is_before(first: &Vec<u64>, second: &Vec<u64>) -> bool {
        first != second
            && first
                .iter()
                .zip(second)
                .all(|(first, second)| first <= second)
    }
}
