//! `kv cluster status`: a table with a row for each shard.
//!
//! The rows come from a [`Survey`], which asks the leader of each shard for its status. Below the
//! table, a note names each shard that is unavailable or is moving slots.

use hashring::interop::redis::SLOTS;

use super::status::Status;
use super::{Cluster, Survey};
use crate::admin::overview::draw_rows;

impl Cluster<'_> {
    /// Returns the table and the cluster's health. The health is an error unless every slot is
    /// served and every move can finish.
    pub async fn status(&mut self) -> (String, anyhow::Result<()>) {
        let mut survey = self.survey().await;
        let mut unowned = survey.unowned(0..SLOTS);
        if survey.down.is_empty() && !unowned.is_empty() {
            // A batch may have moved between the answers of its target and its source. Only slots
            // that have no owner in two surveys are reported.
            survey = self.survey().await;
            unowned = survey.unowned(unowned.iter());
        }

        let health = survey
            .check_serving()
            .and_then(|()| survey.check_owned(unowned.iter()))
            .and_then(|()| survey.check_moving());
        (self.draw(&survey), health)
    }

    /// Formats the cluster's id, the table and the notes. An unknown value is shown as `-`.
    fn draw(&self, survey: &Survey) -> String {
        let headers = [
            "shard", "leader", "members", "keys", "MiB", "slots", "ranges",
        ];
        let mut rows = Vec::new();
        let mut notes = String::new();
        for number in self.shards.keys() {
            // Prefer the shard's own status. If it is unavailable, use another shard's hint.
            let own = survey.up.get(number);
            let hint = own
                .into_iter()
                .chain(survey.up.values())
                .find_map(|status| status.shards.get(number));
            let slots = own.map(|own| &own.slots).or(hint.map(|hint| &hint.slots));

            rows.push([
                Some(number.to_string()),
                // An unavailable shard shows no leader, whatever the other shards believe.
                own.and(hint)
                    .and_then(|hint| hint.leader.as_ref())
                    .map(ToString::to_string),
                hint.map(|hint| hint.members.len().to_string()),
                own.map(|own| own.keys.to_string()),
                // Mebibytes, with one decimal.
                own.map(|own| format!("{}.{}", own.bytes >> 20, ((own.bytes * 10) >> 20) % 10)),
                slots.map(|slots| slots.len().to_string()),
                slots
                    .filter(|slots| !slots.is_empty())
                    .map(ToString::to_string),
            ]);

            let note = own.map_or_else(|| "unavailable".into(), Status::activity);
            if !note.is_empty() {
                notes += &format!("shard {number}: {note}\n");
            }
        }

        format!(
            "cluster {:016x}\n{}{notes}",
            self.id,
            draw_rows(headers, rows)
        )
    }
}
