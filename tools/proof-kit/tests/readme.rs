//! The README's example. A test checks that the README shows this code and its output.

use std::collections::BTreeMap;

use proof_kit::*;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize, Debug)]
enum Say {
    Want,
    Lend(u64),
}

/// Node 0 grants a lock, each time with a higher fencing token. The others ask every 100 ms.
#[derive(Clone)]
struct Lock {
    me: usize,
    token: u64,
    asks: Instant,
}

impl Process for Lock {
    type Plan = (); // the parameters of a cluster, drawn for each seed
    type Wish = (); // a client request
    type Fact = u64; // what a node reports to the checker: here, the token that it got

    fn plan(_: &mut Random) -> (usize, ()) {
        (3, ())
    }
    fn start(seat: Seat<'_, ()>) -> Self {
        Lock {
            me: seat.me,
            token: seat.disk.last(0).unwrap_or(0),
            asks: seat.now,
        }
    }
    fn handle(&mut self, now: Instant, input: Input<'_, ()>, out: &mut Out<u64>) {
        match input {
            Input::Packet(from, packet) => match read(packet) {
                Some(Say::Want) => {
                    self.token += 1;
                    out.store(0, &self.token);
                    out.say(from, &Say::Lend(self.token));
                }
                Some(Say::Lend(token)) => out.tell(token),
                None => {}
            },
            Input::Time if self.me > 0 && now >= self.asks => {
                self.asks = now.saturating_add(Duration::from_millis(100));
                out.say(0, &Say::Want);
            }
            _ => {}
        }
    }
    fn poll_timeout(&self) -> Option<Instant> {
        (self.me > 0).then_some(self.asks)
    }
    fn print(&self, print: &mut Print<'_>) {
        print.value(&self.token);
        print.time(self.asks);
    }
    fn words(packet: &[u8]) -> String {
        words::<Say>(packet)
    }
}

/// The invariant checker. It remembers which node got each token.
#[derive(Clone, Default)]
struct Laws(BTreeMap<u64, usize>);

impl Judge<Lock> for Laws {
    fn laws() -> Vec<Law> {
        vec![law("one-holder", "A token has one holder", Fault::Forgets)]
    }
    fn look(&mut self, _: &Group<'_, Lock>, event: &Event<'_, Lock>, court: &mut Court) {
        if let Event::Told(me, token) = event {
            let first = *self.0.entry(**token).or_insert(*me);
            let what = || format!("{first} and {me} have {token}");
            court.must("one-holder", first == *me, what);
        }
    }
    fn print(&self, print: &mut Print<'_>) {
        print.value(&self.0);
    }
}

fn main() {
    let seeds = Seeds {
        seeds: Some(100),
        first: 1,
        seconds: None,
    };
    let result = run::<Lock, Laws>(&Word::Storms(seeds), &[]);
    println!("{}", result.expect_err("the simulation finds the bug"));
}

/// Without what rustfmt may change.
fn squeeze(code: &str) -> String {
    let code: String = code.split_whitespace().collect();
    code.replace(",}", "}").replace(",)", ")")
}

#[test]
fn the_readme_shows_this_code_and_its_output() {
    let readme = include_str!("../README.md");
    let own = include_str!("readme.rs").split("/// Without what").next();
    let (_, own) = own.and_then(|own| own.split_once("\n\n")).unwrap();
    assert!(squeeze(readme).contains(&squeeze(own)));
    let all = Seeds {
        seeds: None,
        first: 1,
        seconds: None,
    };
    let said = run::<Lock, Laws>(&Word::Storms(all), &[]).unwrap_err();
    let (_, story) = said.split_once("\n\n").unwrap();
    let story: Story<()> = story.parse().unwrap();
    let picture = story.draw::<Lock, Laws>("", story.group::<Lock>());
    for words in [said, picture.unwrap().text()] {
        assert!(readme.contains(words.trim_end()), "{words}");
    }
}
