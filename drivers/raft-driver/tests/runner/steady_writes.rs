//! Boards keep up and catch up while writes go on. The state takes many chunks.

use harness::flash_chips::{Chip, Kind};
use raft_driver::Role;
use raft_driver::runner::{self, BlockingFlash, Handle, Resources};

use super::sim::Sim;
use super::wear::Blob;

const STATE_BYTES: usize = 3_000;

struct Boards {
    sim: Sim,
    leader: Handle<'static, Blob>,
    follower: Handle<'static, Blob>,
    follower_board: usize,
}

impl Boards {
    fn new() -> Self {
        let mut sim = Sim::new(1);
        let nodes = [0, 1, 2].map(|board| {
            let resources = Box::leak(Box::new(Resources::<Blob, 4096, 3_072>::new()));
            let flash = BlockingFlash(Chip::<1, 4, 4096>::new(Kind::Plain, 8), 0..8 * 4096);
            let link = sim.hardware(board);
            let (node, mut runner) =
                runner::new(sim.settings(board), flash, link.clone(), link, resources);
            sim.spawn(board, async move { panic!("{}", runner.run().await) });
            node
        });
        sim.run(5_000);
        let roles = nodes.map(|node| node.status().unwrap().role);
        let leader = roles.iter().position(|role| *role == Role::Leader).unwrap();
        let follower_board = (leader + 1) % 3;
        Boards {
            sim,
            leader: nodes[leader],
            follower: nodes[follower_board],
            follower_board,
        }
    }

    fn write(&mut self, commands: usize, command_bytes: usize, pause_ms: u64) {
        let leader = self.leader;
        for _ in 0..commands {
            let command = (STATE_BYTES, vec![1; command_bytes]);
            self.sim
                .finish(async move { leader.execute(&command).await.unwrap() });
            self.sim.run(pause_ms);
        }
    }

    /// Writes while the follower receives nothing.
    fn write_unheard(&mut self, commands: usize) {
        self.sim.ether.ports[self.follower_board].borrow_mut().is_on = false;
        self.write(commands, 1, 10);
        self.sim.ether.ports[self.follower_board].borrow_mut().is_on = true;
    }

    fn lag(&self) -> u64 {
        let commit = |node: Handle<'_, Blob>| node.status().unwrap().commit;
        commit(self.leader).since(commit(self.follower))
    }

    /// Frames are encrypted, but with short commands only a chunk fills one.
    fn chunks(&self) -> usize {
        let sent = self.sim.ether.sent.borrow();
        sent.iter()
            .filter(|(_, _, frame, _)| frame.len() > 220)
            .count()
    }
}

#[slow]
#[test]
fn lost_frames_cost_a_board_no_snapshot() {
    let mut boards = Boards::new();
    for _ in 0..100 {
        boards.write_unheard(3);
        boards.write(4, 1, 10);
    }
    assert_eq!(boards.chunks(), 0);
    assert!(boards.lag() < 3);
}

#[slow]
#[test]
fn board_catches_up_from_a_snapshot_while_writes_go_on() {
    let mut boards = Boards::new();
    boards.write_unheard(150);
    boards.write(300, 1, 0);
    assert!(boards.chunks() > 10);
    assert!(boards.lag() < 10);
    assert!(!boards.leader.has_stranded_member());
}

#[slow]
#[test]
fn leader_reports_a_board_that_cannot_catch_up() {
    let mut boards = Boards::new();
    boards.write_unheard(150);
    boards.write(200, 160, 0);
    assert!(boards.leader.has_stranded_member());
    boards.sim.run(1_000);
    assert!(!boards.leader.has_stranded_member());
    assert_eq!(boards.lag(), 0);
}
