//! The hello: the first frame of a connection, which carries the sender's id and roster.
//!
//! From it a node decides whether the sender is a valid node of the same mesh. The checks catch an
//! id that is used twice, a wiped directory, a wrong address, and an expelled node.
//!
//! The *roster* lists all nodes that have ever belonged to the mesh, each with its *incarnation*:
//! the random id of its data directory. An *expelled* node is refused for good. `peers` makes the
//! connections, and calls `Node::hello` and `Node::handle_hello`.

use node_io::Directory;

use super::{Node, REPLACE};
use crate::frame::{Damaged, Frame, Message, VERSION};
use crate::roster::{Entry, Id, Roster};

/// Why a connection between two nodes is refused.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Refusal {
    /// The cause and the remedy, for the operator.
    pub why: String,
    /// Whether the other node is expelled, so that retrying cannot help, and it has to stop.
    pub is_final: bool,
}

impl Refusal {
    /// A refusal that may be temporary.
    pub fn new(why: impl Into<String>) -> Self {
        Self {
            why: why.into(),
            is_final: false,
        }
    }

    /// Encodes the frame that answers the hello of a peer. `Expelled` makes that peer stop.
    pub fn frame(&self) -> Vec<u8> {
        if self.is_final {
            Message::Expelled(&self.why).to_frame()
        } else {
            Message::Refused(&self.why).to_frame()
        }
    }
}

/// The message for the operator if `entry` is that of an expelled node, and otherwise `None`.
pub(super) fn expulsion(id: Id, entry: &Entry) -> Option<String> {
    if !entry.is_expelled() {
        return None;
    }

    let cause = if entry.is_conflict() {
        format!("two nodes were given the same id {id}")
    } else if *entry == Entry::RESERVED {
        format!("the id {id} is taken by restored data")
    } else {
        format!("node {id} was removed, and has missed deletions that are forgotten now")
    };
    Some(format!(
        "{cause}; start it with a new --id, an empty directory and --join"
    ))
}

/// Refuses a `node` that is not in the roster `mesh`, if its own `roster` has missed an expulsion.
/// It may have joined at the expelled node, and hold keys whose tombstones were collected without
/// it.
///
/// Both ends of a connection run this check. If only the member did, the new node would learn of
/// the expulsion from a merged roster, and pass the next time. The refusal is not final: a node
/// that has joined at a member becomes known through that member, and is then accepted.
fn check_expulsions(mesh: &Roster, (node, roster): (Id, &Roster)) -> Result<(), Refusal> {
    let is_missed_expulsion = |(id, entry): &(&Id, &Entry)| {
        entry.is_expelled() && roster.0.get(id).is_some_and(|theirs| !theirs.is_expelled())
    };
    match mesh.0.iter().find(is_missed_expulsion) {
        Some((expelled, _)) if !mesh.0.contains_key(&node) => Err(Refusal::new(format!(
            "{}, so it may hold deleted keys; if this lasts, start it with a new --id, an empty \
             directory and --join",
            missed_expulsion(node, *expelled)
        ))),
        Some(_) | None => Ok(()),
    }
}

/// How the refusal of [`check_expulsions`] begins. A handshake carries a refusal only as text, so
/// the refused node knows it by these words, and they must not change.
fn missed_expulsion(node: Id, expelled: Id) -> String {
    format!("node {node} has joined without knowing that node {expelled} is expelled")
}

/// Shortens a peer's text and blanks its control characters, so that it is safe to log.
fn sanitize(text: &str) -> String {
    let text = text.chars().take(512);
    text.map(|c| if c.is_control() { ' ' } else { c }).collect()
}

impl<D: Directory> Node<D> {
    /// The frame that begins a connection. `to` is the incarnation expected at the other end.
    pub fn hello(&self, to: Option<u64>) -> Vec<u8> {
        Message::Hello {
            version: VERSION,
            from: self.id,
            to,
            roster: self.meta.roster.clone(),
        }
        .to_frame()
    }

    /// Checks the first frame of a connection, merges its roster, and returns the sender. This node
    /// may have a [`failure`](Self::failure) afterwards.
    ///
    /// # Errors
    /// This node refuses the connection, or the frame is the peer's refusal.
    pub fn handle_hello(&mut self, frame: Frame<'_>) -> Result<Id, Refusal> {
        let (from, roster) = self.check_hello(frame)?;

        // The merged roster may show that this node is expelled.
        self.on_roster(&roster);
        self.failure()
            .map_or(Ok(from), |why| Err(Refusal::new(why)))
    }

    /// The checks of [`handle_hello`](Self::handle_hello). Returns the sender and its roster.
    pub(crate) fn check_hello(&mut self, frame: Frame<'_>) -> Result<(Id, Roster), Refusal> {
        let (from, to, roster) = match frame {
            Frame::Message(Message::Hello {
                version: VERSION,
                from,
                to,
                roster,
            }) if roster.0.contains_key(&from) => (from, to, roster),
            Frame::Message(Message::Refused(why)) => {
                self.handle_refusal(why);
                return Err(Refusal::new(sanitize(why)));
            }
            Frame::Message(Message::Expelled(why)) => {
                self.failure = Some(sanitize(why));
                return Err(Refusal::new(sanitize(why)));
            }
            _ => return Err(Refusal::new(Damaged.to_string())),
        };

        self.check_addressee(from, to, &roster)?;
        self.check_sender(from, &roster)?;
        check_expulsions(&self.meta.roster, (from, &roster))?;
        check_expulsions(&roster, (self.id, &self.meta.roster))
            .inspect_err(|refusal| self.handle_refusal(&refusal.why))?;
        Ok((from, roster))
    }

    /// Notes why a connection was refused. If this node has missed an expulsion, its writes may
    /// never reach the mesh, so it serves no keys until a member accepts it.
    pub fn handle_refusal(&mut self, why: &str) {
        let is_named = |expelled: &Id| why.contains(&missed_expulsion(self.id, *expelled));
        self.missed_expulsion = Id::all().find(is_named).or(self.missed_expulsion);
        self.update_admission();
    }

    /// Forgets a missed expulsion once a member is connected. Neither the expelled node counts, nor
    /// a new one, which may have joined there too.
    pub(super) fn update_admission(&mut self) {
        self.missed_expulsion.take_if(|expelled| {
            let mut others = self.links.iter().filter(|(peer, _)| *peer != expelled);
            others.any(|(_, link)| link.status.is_some_and(|status| !status.settled.is_empty()))
        });
    }

    /// Fails with the reply for clients while the members refuse this node.
    pub(super) fn check_admitted(&self) -> Result<(), &'static str> {
        match self.missed_expulsion {
            None => Ok(()),
            Some(_) => Err(
                "TRYAGAIN the mesh refuses this node, which may have joined through an expelled \
                 one; use another node, and if this lasts, replace this one",
            ),
        }
    }

    /// Adopts the cluster id of a peer whose hello was accepted, if this node has none yet.
    pub fn adopt_cluster(&mut self, cluster: Option<u64>) {
        if self.meta.cluster.is_none() && cluster.is_some() && !self.storage.is_full() {
            self.meta.cluster = cluster;
            self.store_meta();
        }
    }

    /// Refuses a hello that was meant for another incarnation, or comes from another mesh. `from`,
    /// `to` and `roster` are the fields of the hello.
    fn check_addressee(
        &mut self,
        from: Id,
        to: Option<u64>,
        roster: &Roster,
    ) -> Result<(), Refusal> {
        let own = &self.meta.roster;
        let id = self.id;
        let is_alone = own.is_alone();
        let known_as = roster.0.get(&self.id).map(|entry| entry.incarnation);

        if to.is_some_and(|to| to != own.0[&self.id].incarnation) {
            // The sender expects another incarnation at this address. If it has that incarnation
            // under this node's id, this node's directory has been replaced. Only a node without
            // peers stops for that, because a node of another mesh must not be able to stop an
            // established one. Nor does a restored node stop: the mesh that its backup came from
            // may still be running.
            if is_alone && known_as == to && !self.meta.is_restored {
                self.failure = Some(format!(
                    "the id {id} is taken: node {from} expects an earlier node at this address, so \
                     the directory of that node was wiped or is not mounted; mount it, or {REPLACE}"
                ));
            }
            return Err(Refusal::new(
                "another node listens at this address now, or one of another mesh; give each node \
                 its own directory and address",
            ));
        }

        // A node that is about to join knows only itself, so its roster cannot overlap yet.
        if own.0.len() > 1 && roster.0.len() > 1 && !own.overlaps(roster) {
            return Err(Refusal::new(
                "it belongs to another mesh; give each node its own directory and address",
            ));
        }
        Ok(())
    }

    /// Refuses an expelled sender, and a second node with a known id. The latter must be refused
    /// before its roster is merged, which would turn that id into a conflict.
    fn check_sender(&self, from: Id, roster: &Roster) -> Result<(), Refusal> {
        let own = &self.meta.roster;
        let has_other_incarnation = |id: &Id| {
            let pair = own.0.get(id).zip(roster.0.get(id));
            pair.is_some_and(|(own, theirs)| own.incarnation != theirs.incarnation)
        };

        if let Some(why) = own.0.get(&from).and_then(|entry| expulsion(from, entry)) {
            // Only a node of the same mesh is told to stop.
            let is_final = own.overlaps(roster);
            return Err(Refusal { why, is_final });
        }

        // Refuse if the rosters disagree on the incarnation of either end, or if both ends have the
        // same id. The exception is a sender that knows this node's id as expelled: its hello is
        // accepted, because merging its roster makes this node stop.
        let is_expelled = roster.0.get(&self.id).is_some_and(Entry::is_expelled);
        let taken = [from, self.id].into_iter().find(has_other_incarnation);
        let taken = taken.filter(|id| *id == from || !is_expelled);
        match taken.or((from == self.id).then_some(from)) {
            Some(id) => Err(Refusal::new(format!(
                "the id {id} is taken, by another process or by a node whose directory was lost; \
                 an empty directory needs a new id"
            ))),
            None => Ok(()),
        }
    }
}
