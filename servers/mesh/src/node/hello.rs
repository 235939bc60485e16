//! The first frame of a connection, by which two nodes decide whether they may talk.

use node_io::Directory;

use super::{Node, Protocol, REPLACE};
use crate::frame::{Damaged, Frame, Message, VERSION};
use crate::roster::{Entry, Id, Roster};

/// Why two nodes must not talk, in words for the operator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Refusal {
    /// The cause and the cure.
    pub why: String,
    is_final: bool,
}

impl Refusal {
    /// A refusal that may be temporary.
    pub fn new(why: impl Into<String>) -> Self {
        let (why, is_final) = (why.into(), false);
        Self { why, is_final }
    }

    /// Whether the other node can never be a member again, and has to stop.
    pub fn is_final(&self) -> bool {
        self.is_final
    }

    /// The frame that answers the hello.
    pub fn frame(&self, protocol: Protocol) -> Vec<u8> {
        let mut frame = Vec::new();
        match self.is_final && protocol == Protocol::Current {
            true => Message::Expelled(&self.why).write(&mut frame),
            false => Message::Refused(&self.why).write(&mut frame),
        }
        frame
    }
}

/// Why the node with this entry is no member any more, if it is expelled.
pub(super) fn expulsion(id: Id, entry: &Entry) -> Option<String> {
    let id = id.number();
    let cause = match entry.is_expelled() {
        true if entry.is_conflict() => format!("two nodes were given the same id {id}"),
        true if *entry == Entry::RESERVED => format!("the id {id} is taken by restored data"),
        true => format!("node {id} was removed, and has missed deletions that are forgotten now"),
        false => return None,
    };
    Some(format!(
        "{cause}; start it with a new --id, an empty directory and --join"
    ))
}

/// Refuses a node that `mesh` does not know, if it has missed an expulsion. It may have joined at
/// the expelled node, and hold keys whose tombstones were collected without it.
///
/// Both ends check this, because the node would pass once it had learned of the expulsion. The
/// refusal is not final: a node that has joined at a member becomes known through that member.
fn check_expulsions(mesh: &Roster, (node, roster): (Id, &Roster)) -> Result<(), Refusal> {
    let is_missed = |(id, entry): &(&Id, &Entry)| {
        entry.is_expelled() && roster.0.get(id).is_some_and(|it| !it.is_expelled())
    };
    match mesh.0.iter().find(is_missed) {
        Some((expelled, _)) if !mesh.0.contains_key(&node) => Err(Refusal::new(format!(
            "node {} has joined without knowing that node {} is expelled, so it may hold deleted \
             keys; if this lasts, start it with a new --id, an empty directory and --join",
            node.number(),
            expelled.number()
        ))),
        Some(_) | None => Ok(()),
    }
}

/// Text from a peer, safe for a log.
fn quote(text: &str) -> String {
    let text = text.chars().take(512);
    text.map(|it| if it.is_control() { ' ' } else { it })
        .collect()
}

impl<D: Directory> Node<D> {
    /// The frame that begins a connection to the node with this incarnation.
    pub fn hello(&self, to: Option<u64>, protocol: Protocol) -> Vec<u8> {
        let mut frame = Vec::new();
        Message::Hello {
            version: VERSION,
            from: self.id,
            to,
            roster: protocol.roster(&self.meta.roster),
        }
        .write(&mut frame);
        frame
    }

    /// Checks the first frame of a connection, learns from it, and says which node has sent it.
    /// The node may have a [`failure`](Self::failure) afterwards.
    ///
    /// # Errors
    /// The two nodes must not talk.
    pub fn handle_hello(&mut self, frame: Frame<'_>) -> Result<Id, Refusal> {
        let (from, to, roster) = match frame {
            Frame::Message(Message::Hello {
                version: VERSION,
                from,
                to,
                roster,
            }) if roster.0.contains_key(&from) => (from, to, roster),
            Frame::Message(Message::Refused(why)) => return Err(Refusal::new(quote(why))),
            Frame::Message(Message::Expelled(why)) => {
                self.failure = Some(quote(why));
                return Err(Refusal::new(quote(why)));
            }
            _ => return Err(Refusal::new(Damaged.to_string())),
        };
        self.check_addressee(from, to, &roster)?;
        self.check_sender(from, &roster)?;
        check_expulsions(&self.meta.roster, (from, &roster))?;
        check_expulsions(&roster, (self.id, &self.meta.roster))?;
        self.on_roster(&roster);
        self.failure()
            .map_or(Ok(from), |why| Err(Refusal::new(why)))
    }

    /// Takes over the cluster id of a peer whose hello was accepted, if this node has none yet.
    pub fn adopt_cluster(&mut self, cluster: Option<u64>) {
        if self.meta.cluster.is_none() && cluster.is_some() && !self.storage.is_full() {
            self.meta.cluster = cluster;
            self.store_meta();
        }
    }

    fn check_addressee(
        &mut self,
        from: Id,
        to: Option<u64>,
        roster: &Roster,
    ) -> Result<(), Refusal> {
        let (own, id) = (&self.meta.roster, self.id.number());
        let is_alone = own.is_alone();
        let known_as = roster.0.get(&self.id).map(|it| it.incarnation);
        if to.is_some_and(|to| to != own.0[&self.id].incarnation) {
            // A foreign node that has its address does not stop a mesh with several members.
            if is_alone && known_as == to && !self.meta.is_restored {
                self.failure = Some(format!(
                    "the id {id} is taken: node {} expects an earlier node at this address, so the \
                     directory of that node was wiped or is not mounted; mount it, or {REPLACE}",
                    from.number()
                ));
            }
            return Err(Refusal::new(
                "another node listens at this address now, or one of another mesh; give each node \
                 its own directory and address",
            ));
        }
        if own.0.len() > 1 && roster.0.len() > 1 && !own.overlaps(roster) {
            return Err(Refusal::new(
                "it belongs to another mesh; give each node its own directory and address",
            ));
        }
        Ok(())
    }

    /// A second node with a known id is refused before its roster can turn that id into a conflict.
    fn check_sender(&self, from: Id, roster: &Roster) -> Result<(), Refusal> {
        let own = &self.meta.roster;
        let is_stranger = |id: &Id| {
            let pair = own.0.get(id).zip(roster.0.get(id));
            pair.is_some_and(|(own, theirs)| own.incarnation != theirs.incarnation)
        };
        if let Some(why) = own.0.get(&from).and_then(|entry| expulsion(from, entry)) {
            let is_final = own.overlaps(roster);
            return Err(Refusal { why, is_final });
        }
        let is_expelled = roster.0.get(&self.id).is_some_and(Entry::is_expelled);
        let taken = [from, self.id].into_iter().find(is_stranger);
        let taken = taken.filter(|id| *id == from || !is_expelled);
        match taken.or((from == self.id).then_some(from)) {
            Some(id) => Err(Refusal::new(format!(
                "the id {} is taken, by another process or by a node whose directory was lost; an \
                 empty directory needs a new id",
                id.number()
            ))),
            None => Ok(()),
        }
    }
}
