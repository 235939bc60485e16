use core::num::{NonZeroU32, NonZeroU64};
use core::time::Duration;

use hashring::migration::{Migration, Pace, Progress, Route};
use hashring::plan::{Move, Plan, Positions};
use hashring::{Key, Placement, Ranged, basis};

/// Four equal quarters.
struct Quarters([u16; 4]);

impl Placement for Quarters {
    type Node = u16;
    type Basis = basis::Members;

    fn owner(&self, key: Key) -> u16 {
        let [first, second, third, fourth] = self.0;
        match key.position() >> 30 {
            0 => first,
            1 => second,
            2 => third,
            _ => fourth,
        }
    }

    fn nodes(&self) -> impl Iterator<Item = u16> {
        self.0.into_iter()
    }
}

impl Ranged for Quarters {
    fn piece_end(&self, position: u32) -> u32 {
        position | (u32::MAX >> 2)
    }
}

pub(super) fn hold() -> bool {
    let (old, new) = (Quarters([1, 2, 3, 4]), Quarters([1, 5, 6, 3]));
    let plan = Plan::new(&old, &new);
    let quarter = |first, from, to| {
        let last = first | (u32::MAX >> 2);
        let positions = Positions { first, last };
        Move {
            positions,
            from,
            to,
        }
    };
    let moves = [
        quarter(1 << 30, 2, 5),
        quarter(2 << 30, 3, 6),
        quarter(3 << 30, 4, 3),
    ];
    let sizes = (plan.moved().of(1_000_000), plan.least().positions());

    let pace = Pace {
        rate: NonZeroU64::MIN,
        retry_after: Duration::ZERO,
        positions_max: NonZeroU32::MAX,
    };
    let mut migration = Migration::<_, _, 1>::new(plan, pace);
    let piece = migration.poll_piece(Duration::ZERO);
    let progress = Progress {
        moved: 1 << 30,
        opened: 2 << 30,
    };
    plan.moves().eq(moves)
        && sizes == (750_000, 2 << 30)
        && piece == moves.first().copied()
        && migration.progress() == progress
        && migration.route(Key::at(1 << 30)) == Route::Both { old: 2, new: 5 }
        && migration.route(Key::at(2 << 30)) == Route::One(3)
}
