import Raft.Model

/-!
# The safety properties

The first four are from figure 3.2 of Ongaro's dissertation. Each relates a state `s` to the same or
a later state `t`, so the model needs no history variables.
-/
namespace Raft

variable (s t : State)

/-- A term has at most one leader, ever. -/
def ElectionSafety : Prop :=
  ∀ a b, (s.node a).role = .leader → (t.node b).role = .leader →
    (s.node a).term = (t.node b).term → a = b

/-- Two logs that have an entry with the same index and term are identical up to there. -/
def LogMatching : Prop :=
  ∀ a b index term, Has (s.node a).log index term → Has (t.node b).log index term →
    upTo (s.node a).log index = upTo (t.node b).log index

/-- What a leader has committed is in the log of every leader of that term or a later one. -/
def LeaderCompleteness : Prop :=
  ∀ a b, (s.node a).role = .leader → (t.node b).role = .leader →
    (s.node a).term ≤ (t.node b).term → (s.node a).committed <:+ (t.node b).log

/-- Two nodes that have committed an index have the same entries up to there. -/
def StateMachineSafety : Prop :=
  ∀ a b index, index ≤ (s.node a).commit → index ≤ (t.node b).commit →
    index ≤ (s.node a).log.length ∧ upTo (s.node a).log index = upTo (t.node b).log index

/-- No leader has accepted the read `id` yet. -/
abbrev State.Unread (id : Nat) : Prop :=
  (∀ x ∈ s.nodes, ∀ read ∈ x.2.reads, read.id ≠ id) ∧
    s.sent.all fun m => match m.body with | .readIndex other _ => other != id | _ => true

/-- The index of a confirmed read covers all that any node had committed before the read began. -/
def ReadSafety : Prop :=
  ∀ a id leader term index, s.Unread id → ⟨leader, term, .readIndex id index⟩ ∈ t.sent →
    (s.node a).commit ≤ index

end Raft
