//! Members of foca, driven as its documentation describes.

use foca::{Foca, Identity, NoCustomBroadcast, Notification, PostcardCodec, Runtime, Timer};
use rand::SeedableRng as _;
use rand::rngs::SmallRng;
use serde::{Deserialize, Serialize};

/// A number, and how often it was taken for dead.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Name(pub(super) u32, u16);

impl Name {
    pub(super) const fn new(number: u32) -> Self {
        Self(number, 0)
    }
}

impl Identity for Name {
    type Addr = u32;

    fn renew(&self) -> Option<Self> {
        Some(Self(self.0, self.1.wrapping_add(1)))
    }

    fn addr(&self) -> u32 {
        self.0
    }

    fn win_addr_conflict(&self, adversary: &Self) -> bool {
        self.1 > adversary.1
    }
}

pub(super) type Member = Foca<Name, PostcardCodec, SmallRng, NoCustomBroadcast>;

pub(super) fn member(number: u32, config: foca::Config) -> Member {
    let chance = SmallRng::seed_from_u64(number.into());
    Foca::new(Name::new(number), config, chance, PostcardCodec)
}

/// What a member wants of its driver. Buffers are used again.
#[derive(Default)]
pub(super) struct Wants {
    pub(super) frames: Vec<(u32, Vec<u8>)>,
    pub(super) timers: Vec<(Timer<Name>, std::time::Duration)>,
    pub(super) spare: Vec<Vec<u8>>,
    /// Members that it has taken for dead.
    pub(super) downs: Vec<u32>,
}

impl Runtime<Name> for Wants {
    fn notify(&mut self, notification: Notification<'_, Name>) {
        if let Notification::MemberDown(name) = notification {
            self.downs.push(name.0);
        }
    }

    fn send_to(&mut self, to: Name, data: &[u8]) {
        let mut frame = self.spare.pop().unwrap_or_default();
        frame.clear();
        frame.extend_from_slice(data);
        self.frames.push((to.0, frame));
    }

    fn submit_after(&mut self, event: Timer<Name>, after: std::time::Duration) {
        self.timers.push((event, after));
    }
}
