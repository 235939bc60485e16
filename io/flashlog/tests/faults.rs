//! Power cuts, failed operations, cancellations and corruption on each modelled chip.

use flashlog::{AsyncJournal, Error, OpenError};
use harness::async_flash::Prompt;
use harness::flash_chips::Tear;
use harness::flash_histories::{
    Call, Fault, History, Interface, LARGE_PAGES, MODELS, Model, Records, flash_journal,
};
use simulator::contract::Flash;

/// Creates a journal, crosses pages, rewrites in place and into a new segment, and wraps around.
const CALLS: [Call<'_>; 12] = [
    Call::Open,
    Call::Append(20),
    Call::Append(0),
    Call::Rewrite(&[70, 5]),
    Call::Open,
    Call::Rewrite(&[180]),
    Call::Rewrite(&[33]),
    Call::Append(90),
    Call::Rewrite(&[150]),
    Call::Append(1),
    Call::Rewrite(&[]),
    Call::Append(200),
];

/// Prints the current case if the test panics.
pub(crate) struct Case<T: std::fmt::Debug>(pub(crate) T);

impl<T: std::fmt::Debug> Drop for Case<T> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("the case: {:?}", self.0);
        }
    }
}

/// Runs these calls and interrupts the last one, unless it ends before the fault.
fn interrupted(start: &dyn Fn() -> History, calls: &[Call<'_>], fault: Fault) -> Option<History> {
    let (mut history, (last, before)) = (start(), calls.split_last()?);
    for call in before {
        let _ = history.call(*call, None);
    }
    (history.call(*last, Some(fault)) == Err(Error::Flash(()))).then_some(history)
}

/// Checks the records after a reset, after further writes, and after the cells have drifted.
pub(crate) fn goes_on(history: &mut History, first: Call<'_>) {
    let _ = history.call(first, None);
    for call in [Call::Open, Call::Rewrite(&[3]), Call::Open] {
        history.call(call, None).expect("no fault");
    }
}

/// Tears each word and page of each call in every way, and returns the number of cases.
pub(crate) fn tear_every_word(
    model: &Model,
    start: &dyn Fn() -> History,
    calls: &[Call<'_>],
) -> usize {
    let mut cases = 0;
    for len in 1..=calls.len() {
        for tear in Tear::all(model.kind) {
            for step in 0.. {
                // Either the power fails, or only the operation does.
                let retry = [Call::Append(7), Call::Rewrite(&[7])][(step + *tear as usize) % 2];
                let next = [Call::Open, retry];
                let ran = next.map(|next| {
                    let _case = Case((model.name, &calls[..len], step, tear, next));
                    let history = interrupted(start, &calls[..len], Fault::Tear(step, *tear));
                    history.map(|mut history| goes_on(&mut history, next))
                });
                if ran.contains(&None) {
                    break;
                }
                cases += 1;
            }
        }
    }
    cases
}

fn blank(model: &Model, pages: usize, interface: Interface) -> impl Fn() -> History {
    move || History::new(model.blank(pages, interface), Records::new())
}

#[slow]
#[test]
fn a_power_cut_at_every_word_on_each_chip_loses_nothing() {
    for model in &MODELS {
        for (pages, interface) in [(2, Interface::Async), (5, Interface::Blocking)] {
            let cases = tear_every_word(model, &blank(model, pages, interface), &CALLS);
            assert!(cases > 400, "{}: {cases}", model.name);
        }
    }
}

#[slow]
#[test]
fn a_power_cut_at_every_word_on_two_sectors_of_128_kb_loses_nothing() {
    let start = blank(&LARGE_PAGES, 2, Interface::Blocking);
    let calls = [Call::Open, Call::Append(40)];
    assert!(tear_every_word(&LARGE_PAGES, &start, &calls) > 100);
}

/// With two pages, the second `open` erases the only other copy of the records.
#[slow]
#[test]
fn a_second_cut_at_every_word_of_the_recovery_loses_nothing() {
    let (model, mut cases) = (&MODELS[3], 0);
    let mixed = |tear: &Tear| [(*tear, Tear::Untouched), (Tear::Untouched, *tear)];
    let calls = [Call::Open, Call::Append(9), Call::Open];
    for (pages, len) in [(2, 1), (2, 2), (2, 3), (3, 3)] {
        let start = blank(model, pages, Interface::Blocking);
        for (first, second) in Tear::all(model.kind).iter().flat_map(mixed) {
            'first: for step in 0.. {
                for again in 0.. {
                    let _case = Case((pages, len, step, first, again, second));
                    let fault = Fault::Tear(step, first);
                    let Some(mut history) = interrupted(&start, &calls[..len], fault) else {
                        break 'first;
                    };
                    let fault = Some(Fault::Tear(again, second));
                    if history.call(Call::Open, fault).is_ok() {
                        break;
                    }
                    goes_on(&mut history, Call::Open);
                    cases += 1;
                }
            }
        }
    }
    assert!(cases > 5_000, "{cases}");
}

#[slow]
#[test]
fn a_future_that_is_dropped_at_any_await_loses_nothing() {
    let (start, mut cases) = (blank(&MODELS[1], 4, Interface::Async), 0);
    for len in 1..=CALLS.len() {
        for next in [Call::Open, Call::Append(7), Call::Rewrite(&[7])] {
            for polls in 0.. {
                let _case = Case((len, next, polls));
                let fault = Fault::Cancel(polls);
                let Some(mut history) = interrupted(&start, &CALLS[..len], fault) else {
                    break;
                };
                goes_on(&mut history, next);
                cases += 1;
            }
        }
    }
    assert!(cases > 1_000, "{cases}");
}

/// A journal that has wrapped around the ring. Its last call is a rewrite with two records.
fn used(model: &Model, pages: usize) -> History {
    let mut history = blank(model, pages, Interface::Blocking)();
    for call in CALLS.iter().chain(&[Call::Open, Call::Rewrite(&[9, 30])]) {
        let _ = history.call(*call, None);
    }
    history
}

#[slow]
#[test]
fn reads_that_fail_for_a_while_are_not_taken_for_a_torn_write() {
    for pages in [2, 5] {
        // An unreadable word takes three reads.
        for (from, count) in (0..120).flat_map(|from| [3, 6, 12, 1000].map(|it| (from, it))) {
            let _case = Case((pages, from, count));
            let mut history = used(&MODELS[1], pages);
            let _ = history.call(Call::Open, Some(Fault::Reads(from, count)));
            goes_on(&mut history, Call::Open);
        }
    }
}

#[slow]
#[test]
fn a_flipped_bit_or_an_erased_page_is_harmless_or_refused() {
    for (model, pages) in [(&MODELS[0], 2), (&MODELS[0], 5), (&MODELS[6], 6)] {
        let mut history = used(model, pages);
        // With five pages or more, this record spans two pages.
        let _ = history.call(Call::Open, None);
        let _ = history.call(Call::Append(400), None);
        let cells = history.board.cells();
        let image = &cells.bytes[cells.allowed.clone()];
        let mut refused = 0;
        let mut check = |at: usize, damage: &dyn Fn(&mut [u8])| {
            let mut board = model.with_image(image, Interface::Blocking);
            damage(&mut board.cells().bytes[model.page_bytes + at..]);
            match board.open(usize::MAX) {
                Ok(found) => assert_eq!(found, history.acknowledged, "byte {at} of {pages} pages"),
                Err(OpenError::Journal(Error::Damaged)) => refused += 1,
                Err(error) => panic!("byte {at} of {pages} pages: {error}"),
            }
        };
        for at in 0..image.len() {
            check(at, &|bytes| bytes[0] ^= 1 << (at % 8));
        }
        for at in (0..image.len()).step_by(model.page_bytes) {
            check(at, &|bytes| bytes[..model.page_bytes].fill(0xff));
        }
        assert!(refused > 50, "{refused}");
    }
}

/// Calls `test` with random bytes for each seed.
pub(crate) fn for_each_seed(seeds: u64, mut test: impl FnMut(&[u8])) {
    let number = |name| Some(std::env::var(name).ok()?.parse::<u64>().expect("a number"));
    let all = harness::soak::seeds(1..number("SEEDS").unwrap_or(seeds) + 1);
    for seed in number("SEED").map_or(all, |seed| seed..seed + 1) {
        let _case = Case(format!(
            "SEED={seed} cargo test-all -p quorate-flashlog random_histories"
        ));
        let mut state: u64 = seed;
        let mut byte = || {
            state = state
                .wrapping_mul(0x5851_f42d_4c95_7f2d)
                .wrapping_add(0x1405_7b7e_f767_814f);
            (state >> 56) as u8
        };
        test(&std::array::from_fn::<_, 1000, _>(|_| byte()));
    }
}

#[slow]
#[test]
fn random_histories_lose_nothing() {
    for_each_seed(1_000, flash_journal);
}

#[test]
fn the_futures_can_move_between_threads() {
    fn is_send(_: impl Send) {}
    is_send(async {
        let (flash, buffer) = (Prompt(Flash::<8, 4096>::new(2)), &mut [0; 8]);
        let mut journal = AsyncJournal::open_range(flash, 0..8192, buffer, |_| {}).await?;
        journal.append(&[b"one"]).await?;
        Ok::<_, OpenError<_>>(journal.begin_anew(&[&[b"two"]]).await?)
    });
}
