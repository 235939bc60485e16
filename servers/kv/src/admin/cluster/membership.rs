//! `kv cluster create`, `add`, `remove` and `adopt`: change the set of shards in a cluster.
//!
//! A shard is a replicated group that owns some of the hash slots. The [parent module](super)
//! explains plans, batches and surveys. Each public function returns a line for the operator.
//!
//! - `create` turns a running group into the first shard, which owns all slots.
//! - `add` makes an empty group a further shard, without slots.
//! - `remove` moves a shard's slots to the others, and then takes the shard out.
//! - `adopt` is disaster recovery: it gives the slots of lost shards to another, without their
//!   keys.

use anyhow::{Context, bail, ensure};
use hashring::interop::redis::SLOTS;

use super::moves::{Limits, too_large};
use super::shard::Shard;
use super::slots::SlotSet;
use super::status::{Number, State, Status};
use super::{Cluster, Report, Survey, list, plan};
use crate::admin::recover::Consent;
use crate::base::endpoint::Endpoint;
use crate::io::access::Access;
use crate::io::client::Connection;

/// Makes a running group the first shard of a new cluster.
///
/// # Errors
/// The group is unavailable, or a recent request used keys of several slots and `force` is
/// withheld.
pub async fn create(
    member: &Endpoint,
    access: &Access,
    force: Consent,
    report: Report<'_>,
) -> anyhow::Result<String> {
    let group = Shard::of(member, access).await?;
    let (_, status) = group.leader().await?;
    check_not_removed(member, &status)?;
    if let Some((cluster, number)) = status.identity {
        return Ok(format!(
            "the group already is shard {number} of cluster {cluster:016x}"
        ));
    }

    let mut words = vec!["SHARD", "CREATE"];
    match force {
        Consent::Given => words.push("FORCE"),
        Consent::Withheld => check_no_cross_slot_requests(&group, access).await?,
    }

    report(&format!(
        "sorting {} keys by slot; the group pauses meanwhile",
        status.keys
    ));
    group.submit(&words).await?;
    let (cluster, number) = identity(&group).await?;
    Ok(format!(
        "the group is shard {number} of cluster {cluster:016x}, and owns all slots"
    ))
}

/// Fails if a recent request used keys of several slots, which a shard would refuse. All members
/// are asked, because each knows only of the requests that it has served.
async fn check_no_cross_slot_requests(group: &Shard, access: &Access) -> anyhow::Result<()> {
    for member in &group.members {
        if let Ok(status) = Status::of(member, access).await
            && let Some(seconds) = status.crossed
        {
            bail!(
                "{seconds} s ago a request at {member} used keys of different slots, which a shard refuses with \
                 CROSSSLOT: give such keys one hash tag, as in {{user7}}:name, or use --force"
            );
        }
    }
    Ok(())
}

fn check_not_removed(member: &Endpoint, status: &Status) -> anyhow::Result<()> {
    ensure!(
        status.state != State::Removed,
        "the group of {member} was removed from its cluster: bootstrap a new one in empty directories"
    );
    Ok(())
}

/// The cluster id and shard number of a group that should have become a shard by now.
async fn identity(group: &Shard) -> anyhow::Result<(u64, Number)> {
    let (_, status) = group.leader().await?;
    status
        .identity
        .context("the group has not become a shard: repeat the command")
}

impl Cluster<'_> {
    /// Adds an empty group as a shard without slots. If it already is a shard of this cluster,
    /// tells the others its addresses.
    ///
    /// # Errors
    /// The group has keys, belongs to another cluster, or cannot reach the cluster.
    pub async fn add(&mut self, member: &Endpoint) -> anyhow::Result<String> {
        let group = Shard::of(member, &self.access).await?;
        let (_, before) = group.leader().await?;
        check_not_removed(member, &before)?;
        let id = format!("{:016x}", self.id);
        match before.identity {
            Some((other, _)) => ensure!(
                other == self.id,
                "{member} belongs to cluster {other:016x}, not to {id}"
            ),
            None => ensure!(
                before.keys == 0,
                "the group of {member} holds {} keys, and only an empty group can be added",
                before.keys
            ),
        }

        // One available shard is enough. If there is none, `check_serving` gives the reason.
        let has_leader = |survey: &Survey| {
            if survey.up.is_empty() {
                survey.check_serving()
            } else {
                Ok(())
            }
        };
        let survey = self.wait(has_leader).await?;

        // The new group joins through any available shard, and is assigned its number.
        if before.identity.is_none() {
            let contact = survey
                .up
                .values()
                .next()
                .context("the cluster has no shards")?;
            group.submit(&["SHARD", "JOIN", &id, &contact.node]).await?;
        }
        let (_, number) = identity(&group).await?;
        let (_, status) = group.leader().await?;

        // Give the other shards the group's address, and wait until they all know its members.
        for other in survey.up.keys().filter(|other| **other != number) {
            self.shard(*other)?
                .submit(&["SHARD", "MEET", &status.node])
                .await?;
        }
        let is_known_to_all = |survey: &Survey| {
            for (other, status) in &survey.up {
                let knows = status
                    .shards
                    .get(&number)
                    .is_some_and(|hint| !hint.members.is_empty());
                ensure!(
                    knows,
                    "shard {other} has not heard from shard {number}: can they reach each other's peer ports?"
                );
            }
            Ok(())
        };
        self.wait(is_known_to_all).await?;

        let next = if status.slots.is_empty() {
            "; `kv cluster balance` gives it slots"
        } else {
            ""
        };
        Ok(format!("the group is shard {number} of cluster {id}{next}"))
    }

    /// Moves all slots of a shard to the others, and takes it out of the cluster.
    ///
    /// # Errors
    /// The shard is the last one, a shard is unavailable, the plan was stopped, or a slot is too
    /// large.
    pub async fn remove(&mut self, number: Number, limits: Limits) -> anyhow::Result<String> {
        let survey = self.survey().await;
        let Ok(shard) = self.shard(number).cloned() else {
            // An earlier attempt may have been killed at its last step.
            self.wait(|survey| check_forgotten(survey, number)).await?;
            let shards = list(self.shards.keys());
            return Ok(format!(
                "nothing to do: there is no shard {number}; the cluster has {shards}"
            ));
        };
        ensure!(
            self.shards.len() > 1,
            "shard {number} is the only shard, so its slots have nowhere to go"
        );

        // A dead shard cannot leave by itself. The others may forget it if they own all slots and
        // no move is in flight. An example is a group that failed while it was being added.
        let is_dead_and_empty = survey.down.keys().eq([&number])
            && survey
                .up
                .values()
                .all(|status| status.is_idle() && status.state == State::Serving)
            && survey.unowned(0..SLOTS).is_empty()
            && self.check_gone(number).await.is_ok();
        if is_dead_and_empty {
            self.forget(&survey, &[number]).await?;
            return Ok(format!(
                "shard {number}, which is down and has no slots, is removed"
            ));
        }

        let owners = self.end_plans().await?;
        let skipped = self
            .run_transfers(&plan::drain(&owners, number), limits)
            .await?;
        ensure!(skipped.is_empty(), too_large(&skipped));

        shard.submit(&["SHARD", "LEAVE"]).await?;
        self.wait(|survey| check_forgotten(survey, number)).await?;
        Ok(format!(
            "shard {number} is removed; its nodes redirect clients until you stop them"
        ))
    }

    /// Forgets the `lost` shards, and gives all slots without an owner to `target`, without their
    /// keys. It first reports which data will be lost. Without consent it changes nothing, and only
    /// says what it would do.
    ///
    /// # Errors
    /// A node of a lost shard runs, or another shard is unavailable.
    pub async fn adopt(
        &mut self,
        target: Number,
        lost: &[Number],
        consent: Consent,
    ) -> anyhow::Result<String> {
        ensure!(
            !lost.contains(&target),
            "shard {target} cannot be both --to and --lost"
        );

        // Discover all shards, so that an unknown target is refused at once.
        self.survey().await;
        self.shard(target)?;
        for number in lost {
            self.check_gone(*number).await?;
        }

        // Any other unavailable shard might own the slots that seem to have no owner.
        let others_answer = |survey: &Survey| match survey
            .down
            .keys()
            .find(|number| !lost.contains(number))
        {
            Some(number) => bail!(
                "shard {number} is unavailable: start it, or give --lost {number} if its data is gone for good"
            ),
            None => Ok(()),
        };
        let survey = self.wait(others_answer).await?;
        if let Some(number) = lost.iter().find(|number| survey.up.contains_key(number)) {
            bail!("shard {number} is not lost, because its leader answers");
        }

        let slots = self.report_losses(&survey, target);
        if consent == Consent::Withheld {
            let forget = survey
                .down
                .keys()
                .map(|number| format!("shard {number} would be forgotten\n"));
            let adopt = if slots.is_empty() {
                "every slot has an owner".into()
            } else {
                format!("shard {target} would own {slots}, without their keys")
            };
            return Ok(format!(
                "{}{adopt}\nnothing was changed, because --accept-data-loss was not given",
                String::from_iter(forget)
            ));
        }

        // Forgetting a shard commits or aborts its batches in flight, which can give slots an
        // owner. So the unowned slots are computed again.
        self.forget(&survey, lost).await?;
        let slots = self.settle().await?.unowned(0..SLOTS);
        if slots.is_empty() {
            return Ok("every slot has an owner".into());
        }
        self.shard(target)?
            .submit(&["SHARD", "ADOPT", &slots.to_string()])
            .await?;
        Ok(format!("shard {target} owns {slots}, without their keys"))
    }

    /// Reports which data an adoption loses. Returns the slots that `target` gets without their
    /// keys.
    fn report_losses(&self, survey: &Survey, target: Number) -> SlotSet {
        let mut slots = survey.unowned(0..SLOTS);
        for lost in survey.down.keys() {
            let members = list(
                self.shards
                    .get(lost)
                    .iter()
                    .flat_map(|shard| &shard.members),
            );
            (self.report)(&format!(
                "if a node of shard {lost} runs again, it serves its old slots until it reaches \
                 another shard, and those writes are lost: wipe or fence {members}"
            ));

            // A shard that has received a complete batch from the lost one keeps those keys.
            for (number, status) in &survey.up {
                let Some(copy) = status.copies.get(lost) else {
                    continue;
                };
                slots = slots.iter().filter(|slot| !copy.contains(*slot)).collect();
                (self.report)(&format!(
                    "shard {number} takes its copy of {copy} from shard {lost}, which may lack \
                     later writes"
                ));
            }
        }

        if !slots.is_empty() {
            (self.report)(&format!(
                "all keys of the slots {slots} are lost\n\
                 run no other `adopt` meanwhile: if it names another shard than {target}, both may \
                 succeed, and the writes to one of the two are deleted"
            ));
        }
        slots
    }

    /// Makes the available shards end their plans and forget the `lost` ones.
    async fn forget(&self, survey: &Survey, lost: &[Number]) -> anyhow::Result<()> {
        for (number, status) in &survey.up {
            let shard = self.shard(*number)?;
            shard.submit(&["SHARD", "STOP"]).await?;
            for lost in lost.iter().filter(|lost| status.shards.contains_key(lost)) {
                shard
                    .submit(&["SHARD", "FORGET", &lost.to_string()])
                    .await?;
            }
        }
        Ok(())
    }

    /// Fails if a node of this shard may still be running at one of its known addresses.
    async fn check_gone(&self, number: Number) -> anyhow::Result<()> {
        for member in self
            .shards
            .get(&number)
            .iter()
            .flat_map(|shard| &shard.members)
        {
            // A node is gone only if its address accepts no connection, or now belongs to another
            // group. A refused password, a wrong certificate or an error reply proves that
            // something runs there.
            let is_other = |status: Status| status.identity != Some((self.id, number));
            let is_gone = Connection::open_with(member, None).await.is_err()
                || Status::of(member, &self.access).await.is_ok_and(is_other);
            ensure!(
                is_gone,
                "shard {number} is not lost, because {member} answers: `kv cluster remove` keeps its keys, and so \
                 does `kv recover` if it has no majority"
            );
        }
        Ok(())
    }
}

/// Checks that all shards serve, and that none of them still lists the shard `gone`.
fn check_forgotten(survey: &Survey, gone: Number) -> anyhow::Result<()> {
    survey.check_serving()?;
    for (number, status) in &survey.up {
        ensure!(
            !status.shards.contains_key(&gone),
            "shard {number} has not heard that shard {gone} has left"
        );
    }
    Ok(())
}
