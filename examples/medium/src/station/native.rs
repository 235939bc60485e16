//! A device in this process, on a simulated flash that detects misuse.

use anyhow::{Result, ensure};
use device::agent::{Agent, Order, RECORD_BYTES, WINDOW_BYTES};
use simulator::contract::{Flash, Medium as _};

use super::Station;

/// As the boards have them.
const WORD: usize = 4;
const PAGE: usize = 4096;
const PAGES: usize = 3;

pub(super) struct Native {
    flash: Flash<WORD, PAGE>,
    agent: Option<Agent<Vec<u8>, Flash<WORD, PAGE>>>,
}

impl Native {
    pub(super) fn new() -> Self {
        Native {
            flash: Flash::new(PAGES),
            agent: None,
        }
    }
}

impl Station for Native {
    fn power_on(&mut self) -> Result<()> {
        let memory = [vec![0; WINDOW_BYTES], vec![0; RECORD_BYTES]];
        self.agent = Some(Agent::new(memory, self.flash.clone()));
        Ok(())
    }

    fn cut_power(&mut self) {
        self.agent = None;
    }

    fn obey(&mut self, order: Order<'_>) -> Result<Vec<Vec<u8>>> {
        let mut reports = Vec::new();
        if let Some(agent) = &mut self.agent {
            agent.obey(order, &mut |report| {
                reports.push(postcard::to_stdvec(&report))
            });
        }
        let misuse = self.flash.misuse();
        ensure!(misuse.is_none(), "the flash was misused: {misuse:?}");
        Ok(reports.into_iter().collect::<Result<_, _>>()?)
    }
}
