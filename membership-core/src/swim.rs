//! SWIM gossip membership with Lifeguard, at a cost per member that does not grow with the group.
//!
//! # The problem
//!
//! If everybody sends heartbeats to everybody, a thousand members send a million packets for each interval. If one member watches the
//! others, nobody watches it.
//!
//! # The idea
//!
//! Each member asks one other member for a sign of life in each interval, and all of them within a round, in an order that is drawn
//! `[Das02]`. If no answer comes, three others ask for it, because the fault may lie between the two. Who answers nobody is suspected,
//! and that is told to all. It can object; if it does not, it has failed. What is told rides on the frames that are sent anyway.
//!
//! A member that is slow itself suspects others without reason. So who hears no answers, or has to object, waits longer
//! `[Dadgar18]`, and the more members suspect somebody independently, the sooner they are believed.
//!
//! Whatever is known of a member is one number, and the greater one is right: first how often it has objected, then whether it is there,
//! is suspected by one, two, three or more, has failed, or has left. So frames may be lost, doubled and late, and all members end up with the same
//! number. Each frame tells its receiver what the sender has for it. A member that comes back without its memory hears at once that it is
//! taken for dead, and objects.
//!
//! # When the table is full
//!
//! A newcomer takes the place of the member that has been gone for longest, a seed node last. If nobody is gone, it is refused, and its frames give
//! [`Refused::Full`]. Members whose place was taken are unknown, not dead: they are welcome when they say something. Choose a
//! table for all who may be there at once, and some more if many come and go.
//!
//! # Deviations
//!
//! - Nobody is dead by hearsay. Who hears that somebody has failed suspects it, and waits for the shortest time that anybody waits. After a
//!   partition both sides take each other for dead; without this rule they would first convince each other, and then everybody would
//!   have to object.
//! - Those that are asked to help say at once that they were asked, which needs no timer. In Lifeguard they say so late, and only if they got no
//!   answer, and each that does not makes the asking member slower. Here it is enough if one does: where half of a group has crashed, the others
//!   would take themselves for slow, and find out after minutes.
//! - News is told in turn, not the newest first. Each is told so often that all hear it.
//! - If a frame has no room for a member record, the table is sent one name at a time in the
//!   header, and the receiver pings each member that it does not know.
//! - Time in which the own process was suspended does not count, see [`Awake`](crate::Awake).
//!
//! # Bounds
//!
//! `N` other members. A call takes time in proportion to `N` when something has changed or an interval ends, and to its logarithm
//! otherwise. Eight frames wait for the driver at most; if it takes none, later ones are lost as the network might lose them.
//!
//! Frames are neither encrypted nor signed: that is what the transport is for. No frame can stop a member; one that lies can make
//! others suspect, and object.

mod event;
mod frame;
mod handle;
mod machine;
mod member;
mod poll;
mod probe;
mod standing;

pub use event::{Event, Refused};
pub use machine::{Config, Swim};
pub use member::Member;
