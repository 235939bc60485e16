//! The random operator of the simulation.

use raft_driver::server::SmallGroups;
use raft_driver::testing::Fault;

use super::{Flaw, GROUPS, HOSTS, Run, create};

/// Some are here more than once, to be more likely.
const ACTIONS: &str = "kill, power cut, restart, restart, restart all, shutdown, wipe, wipe, mount, \
    mount, partition, heal, heal, hang, break, move, move, move, destroy, create, create, add, \
    drain, remove, rebalance, evidence, retire, retire, retire, retire, retire";

impl Run {
    pub(super) fn operate(&mut self) {
        let started: Vec<u64> = self.started.iter().copied().collect();
        let (id, other) = (self.random.pick(&started), self.random.between(1, HOSTS));
        let name = self.random.pick(&GROUPS);
        let actions: Vec<&str> = ACTIONS.split(", ").collect();
        let action = self.random.pick(&actions);
        self.act(action, id, other, name);
    }

    /// Takes one of the `ACTIONS`. It concerns the host `id`, and perhaps another host and a group.
    pub(super) fn act(&mut self, action: &'static str, id: u64, other: u64, name: &str) {
        self.note_new_groups();
        let started: Vec<u64> = self.started.iter().copied().collect();
        let host = self.any_host();
        let number = self
            .world
            .outside
            .lock()
            .unwrap()
            .numbers
            .get(&(id, name.into()))
            .copied();
        self.is_degraded &= !self.is_whole();
        if self.is_traced {
            println!("{:?}: {action} {id} {other} {name}", self.world.elapsed());
        }
        let may_wipe = !self.renews && self.retiring.is_none();
        match (action, host) {
            ("kill", _) => {
                self.note_counters(id);
                self.world.kill(id);
            }
            ("power cut", _) => {
                (self.world.directory(id)).inject(self.random.below(30), Fault::PowerCut);
            }
            ("restart", _) => self.restart(id),
            ("restart all", _) => {
                let down = started
                    .iter()
                    .filter(|it| !self.world.running().contains(it));
                (down.collect::<Vec<_>>().into_iter()).for_each(|id| self.restart(*id));
            }
            ("shutdown", Some(host)) => drop(host.shutdown()),
            ("wipe", _) if may_wipe && !self.is_degraded && self.is_whole() => self.wipe(id),
            ("retire", Some(host)) if self.renews => {
                self.count("renew", 1);
                drop(host.move_member(name, id, id));
            }
            ("retire", Some(host)) if self.truth.flaw == Some(Flaw::TrustsTheCatalog) => {
                if host.status().is_settled && host.status().unsettled == 0 {
                    self.wipe(id);
                }
            }
            ("retire", Some(host)) if may_wipe => {
                self.retiring = Some((host.ok_to_stop(id, SmallGroups::Protect), id));
            }
            // The others have not lost their disks since.
            ("mount", _)
                if self.is_degraded
                    && let Some((id, disk)) = self.lost.take() =>
            {
                self.retiring = None;
                self.world.mount(id, disk);
                self.world.restart(id);
            }
            ("partition", _) => self.world.partition(&[id, other]),
            ("heal", _) => {
                self.world.heal();
                started.iter().for_each(|id| self.world.hang(*id, &[]));
            }
            ("hang", _) => self.world.hang(id, number.as_slice()),
            ("break", _) => self.world.outside.lock().unwrap().broken.extend(number),
            ("move", Some(host)) if id != other => drop(host.move_member(name, id, other)),
            ("destroy", Some(host)) => drop(host.destroy("phoenix")),
            ("create", Some(host)) => drop(create(&host, "phoenix")),
            ("add", Some(host)) => {
                if self.started.insert(other) {
                    self.world.restart(other);
                }
                drop(host.add_host(other, &format!("host-{other}:1")));
            }
            ("drain", Some(host)) => drop(host.drain(id)),
            ("remove", Some(host)) => drop(host.remove_host(id)),
            ("rebalance", Some(host)) => drop(host.rebalance()),
            ("evidence", _) => started
                .iter()
                .for_each(|it| self.world.report_down(*it, id)),
            _ => return,
        }
        self.count(action, 1);
        // A host that has just come back into reach may stop again before the next check.
        self.check_health();
    }

    /// Gives up the lost disk once a group is newer than it. That group may form with two voters,
    /// one of them on the new disk, so to mount the old disk would take away its majority.
    pub(super) fn note_new_groups(&mut self) {
        for id in self.world.running() {
            let groups = self.world.host(id).groups();
            for group in groups.into_iter().filter_map(|it| it.status?.cluster) {
                if self.seen.insert(group) {
                    self.lost = None;
                }
            }
        }
    }

    pub(super) fn attend_retirement(&mut self) {
        if let Some((call, id)) = self.retiring.take_if(|(call, _)| call.is_finished())
            && call.wait().is_ok()
        {
            if self.is_traced {
                println!("{:?}: host {id} may be emptied", self.world.elapsed());
            }
            self.count("emptied when allowed", 1);
            self.wipe(id);
        }
    }

    fn wipe(&mut self, id: u64) {
        // To mount the old disk again empties the new one unasked, which needs whole groups.
        self.lost = (!self.is_degraded).then(|| (id, self.world.directory(id)));
        self.world.wipe(id);
        self.world.restart(id);
        self.is_degraded = true;
    }
}
