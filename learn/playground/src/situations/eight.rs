//! Figure 8 of the Raft paper (figure 3.7 of `[Ongaro14]`): an entry stored on a majority is
//! legitimately overwritten.
//!
//! The scenario needs frames that hold only one command. In larger frames the old entry would be
//! sent together with the first entry of the new term, and both would commit.

use crate::Play;
use crate::action::Deed;
use crate::group::{Flight, Role};
use crate::play::Fate;

use super::{SECOND, copies, leads, place, until, wait};

pub(super) fn figure_8(play: &mut Play) -> Option<()> {
    let nodes = play.story.nodes;

    // (a) The first leader brings A to one other node only, and dies.
    let first = play.group.leader()?;
    let friend = (first + 1) % nodes;
    play.act(Deed::Split(1 << first | 1 << friend));
    wait(play, 100);
    play.act(Deed::Write(Some(first)));
    let (write, entry) = (play.wishes.len() - 1, place(play)?);
    until(play, SECOND, |play| copies(play, entry) == 2)?;
    wait(play, 100);
    play.act(Deed::Crash(first));

    // (b) One of the other three wins. It is cut off while the votes are on their way, so nobody hears of its first entry.
    let votes = |play: &Play, node: usize| {
        let look = play.group.look(node);
        let is_vote = |flight: &&Flight| {
            flight.kind == "vote-reply" && flight.to == node && flight.term == look.term
        };
        let votes = play.flights.iter().rev().take(60).filter(is_vote);
        votes.filter(|vote| !vote.is_refusal).count()
    };
    let others = (0..nodes).filter(|node| *node != first && *node != friend);
    let others: Vec<usize> = others.collect();
    let wins = |play: &Play| {
        let stands = |node: &&usize| play.group.look(**node).role == Role::Stands;
        others
            .iter()
            .find(|node| stands(node) && votes(play, **node) == 2)
            .copied()
    };
    until(play, 2 * SECOND, |play| wins(play).is_some())?;
    let second = wins(play)?;
    play.act(Deed::Isolate(second));
    until(play, 300, |play| leads(play, second))?;
    until(play, 300, |play| play.group.stored(second) >= entry.index)?;
    wait(play, 100);
    play.act(Deed::Crash(second));

    // (c) The first one comes back and brings A to a third disk. That node dies before it gets anything of the new term.
    let mut rest = others.iter().filter(|node| **node != second);
    let (third, fourth) = (*rest.next()?, *rest.next()?);
    play.act(Deed::Heal);
    play.act(Deed::Isolate(fourth));
    play.act(Deed::Start(first));
    until(play, 2 * SECOND, |play| copies(play, entry) == 3)?;
    if play.group.stored(third) != entry.index {
        return None;
    }
    play.act(Deed::Crash(third));
    wait(play, 200);

    // (d) The leader dies, and the second one wins with the votes of nodes that have nothing later.
    let leader = play.group.leader()?;
    let rest = if leader == first { friend } else { first };
    play.act(Deed::Crash(leader));
    play.act(Deed::Heal);
    play.act(Deed::Isolate(rest));
    play.act(Deed::Start(third));
    play.act(Deed::Start(second));
    until(play, 3 * SECOND, |play| {
        play.wishes[write].fate == Fate::Lost
    })?;
    wait(play, 300);
    play.act(Deed::Start(leader));
    play.act(Deed::Heal);
    let last = play.group.stored(second);
    let agree = |play: &Play| (0..nodes).all(|node| play.group.stored(node) >= last);
    until(play, SECOND, agree)
}
