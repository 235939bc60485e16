//! The file `refused`, which keeps a start that was refused from succeeding later by itself.
//!
//! A successor is refused while an old member answers. A supervisor repeats that start, and after a
//! power cut no old member answers. The node would then serve outdated data, and stop the sound
//! majority when that returns. So the refusal holds until the operator acts: by
//! [`resume`](super::resume), by a start that creates no successor, or by preparing another
//! cluster.
//!
//! The file has the word `member` or `rival`, a blank, and the cause as text.

use std::io;

use super::{Claim, Lineage, remove_file};
use crate::peer::{Inquiry, Intent, Objection};
use crate::{Directory, Error, file};

const FILE: &str = "refused";
/// An old member has answered, or may have. A claim that names the cluster to replace overrides it.
const MEMBER: &str = "member";
/// Another successor has answered.
const RIVAL: &str = "rival";

impl Lineage {
    /// [Decides](Self::decide) for the start of the node in `directory`, which a supervisor may
    /// repeat. A refusal that depends on who answers is stored there.
    ///
    /// # Errors
    ///
    /// The directory has failed, or there is an [objection](Objection::of). That is
    /// [`Objection::RefusedBefore`] if nobody objects now, but somebody did at an earlier start.
    pub fn decide_at_start(
        &self,
        directory: &mut dyn Directory,
        claim: &Claim,
        inquiry: &mut dyn Inquiry,
    ) -> io::Result<Self> {
        self.heed_refusals(directory, claim, self.decide(claim, inquiry))
    }

    /// Stores a refusal of this lineage, or lets a stored one override the decision.
    pub(super) fn heed_refusals(
        &self,
        directory: &mut dyn Directory,
        claim: &Claim,
        decided: Result<Self, Objection>,
    ) -> io::Result<Self> {
        let decided = match decided {
            Ok(decided) => decided,
            Err(objection) => {
                store(directory, &objection)?;
                return Err(objection.into());
            }
        };

        let is_successor = |lineage: &Self| {
            let intent = lineage.succession().map(|succession| succession.intent);
            intent == Some(Intent::Successor)
        };
        if is_successor(&decided)
            && !is_successor(self)
            && let Some(stored) = file::load(directory, FILE)?
        {
            let stored = String::from_utf8_lossy(&stored);
            let (who, cause) = stored.split_once(' ').unwrap_or_default();
            if who != MEMBER || claim.replace.is_none() {
                return Err(Objection::RefusedBefore(cause.into()).into());
            }
        }
        forget_refusal(directory)?;
        Ok(decided)
    }
}

/// Stores an objection that would pass by itself.
fn store(directory: &mut dyn Directory, objection: &Objection) -> Result<(), Error> {
    let who = match objection {
        Objection::Running { .. } | Objection::Unidentified { .. } => MEMBER,
        Objection::Rival { .. } => RIVAL,
        Objection::OriginalAddress { .. }
        | Objection::OtherCluster { .. }
        | Objection::Contradicts(_)
        | Objection::NotRestored
        | Objection::Unstated
        | Objection::RefusedBefore(_) => return Ok(()),
    };
    let text = format!("{who} {}", objection.cause());
    file::store(directory, FILE, text.as_bytes())
}

/// Removes the [stored refusal](Lineage::decide_at_start) of a start, and returns whether there was
/// one.
///
/// # Errors
///
/// The disk has failed.
pub fn forget_refusal(directory: &mut dyn Directory) -> Result<bool, Error> {
    remove_file(directory, FILE)
}
