use hashring::hot::{HotKeys, reader};
use hashring::{Key, hash};

pub(super) fn hold() -> bool {
    let mut requests = HotKeys::<4>::new();
    // Small numbers come often: 1,000 over 1, 2, 3 and so on, in a mixed order.
    for number in 0..1000_u64 {
        let rare = hash::mix64(number) % 1000 + 1;
        requests.count(Key::number(1000 / rare));
        if number == 499 {
            requests.fade();
        }
    }
    let hottest = requests.requests(Key::number(1));
    let nodes = [11_u16, 21, 31];
    hottest.requests_min == 366
        && hottest.requests_max == 367
        && requests.total() == 752
        && requests.width(hottest.key, 8, 1) == 4
        && (0..4)
            .map(|client| reader(&nodes, client))
            .eq([21, 31, 21, 21].map(Some))
}
