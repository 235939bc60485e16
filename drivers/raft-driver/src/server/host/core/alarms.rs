//! The alarms about a host's place in its cluster. Its replicas have their own.

use clocks::Instant;

use super::Core;
use crate::server::Alarm;

#[derive(Default)]
pub(super) struct Alarms {
    pub(super) raised: Vec<Alarm>,
    /// Since when the bootstrap has been held up, although most initial hosts run.
    held_up_since: Option<Instant>,
}

impl Core {
    /// Recomputes the alarms, and logs each when it is raised.
    pub(super) fn review_alarms(&mut self) {
        let (setup, catalog) = (&self.setup, self.view.catalog.as_ref());
        let mut raised = Vec::new();
        if setup.is_listed_alone && catalog.is_some_and(|catalog| catalog.hosts.len() > 1) {
            raised.push(Alarm::ListedAlone);
        }

        let initial = setup.listed.keys();
        let running = initial.filter(|host| !self.peers.is_down(**host));
        let is_held_up = catalog.is_none()
            && setup.listed.contains_key(&setup.id)
            && 2 * running.count() > setup.listed.len();
        let since = self.alarms.held_up_since.unwrap_or(self.now);
        self.alarms.held_up_since = is_held_up.then_some(since);
        let timeout = setup.listening_time + setup.settings.alarm_timeout();
        if is_held_up && self.now.saturating_since(since) > timeout.into() {
            raised.push(Alarm::BootstrapStalled);
        }

        for alarm in raised.iter().filter(|it| !self.alarms.raised.contains(it)) {
            node_io::log!(warn, node = setup.id.value(), "{alarm}");
        }
        self.alarms.raised = raised;
    }
}
