import Paxos.Model

/-!
# The invariant of Multi-Paxos

A ballot is *choosable* in a slot while a phase 2 quorum has acknowledged it or still can. Once
false, that stays false. Until a slot is decided, every acknowledgement stands for a durable vote,
and the argument is Lamport's: a proposal repeats the value of each lower choosable ballot. After
that, members acknowledge without voting, so `Settled` records what was true at the decision.
-/

namespace Paxos

abbrev Decided (decisions : List (Slot × Value)) (slot : Slot) : Prop :=
  ∃ value, (slot, value) ∈ decisions

def IsDecided (decisions : List (Slot × Value)) (log : List Value) : Prop :=
  ∀ slot value, log[slot]? = some value → (slot, value) ∈ decisions

def Store.Sound (st : Store) (proposals : List Vote) (decisions : List (Slot × Value)) : Prop :=
  (∀ x ∈ st.votes, x ∈ proposals ∧ x.ballot ≤ st.promised) ∧ IsDecided decisions st.log

def Store.Before (a b : Store) : Prop := a.promised ≤ b.promised ∧ ∀ x ∈ a.votes, x ∈ b.votes

/-- A leader has its proposal among its votes, and passes over it only once it is decided. -/
def Kept (st : Store) (decisions : List (Slot × Value)) (p : Vote) : Prop :=
  (p.slot < st.log.length → (p.slot, p.value) ∈ decisions) ∧ (st.log.length ≤ p.slot → p ∈ st.votes)

/-- The facts about one member, and about the messages of its ballot. -/
structure Member.Sound (m : Member) (c : Config) (s : State) (n : Node) : Prop where
  memory : m.memory.Sound s.proposals s.decisions
  writing : m.writing.Sound s.proposals s.decisions
  disk : m.disk.Sound s.proposals s.decisions
  order : m.disk.Before m.writing ∧ m.writing.Before m.memory
  owns : m.role ≠ .follower → c.owner m.memory.promised = n
  /-- A ballot is durable before it is used, and is used for one leadership. -/
  used : ∀ b, c.owner b = n → (∃ p ∈ s.proposals, p.ballot = b) ∨ (∃ k, (b, k) ∈ s.notices) →
    b ≤ m.disk.promised ∧ (m.role = .candidate → b ≠ m.memory.promised)
  collected : m.role ≠ .follower → ∀ o slot, m.memory.log.length ≤ slot →
    slot < m.next o ∨ o ∈ m.promisers → ∃ p ∈ s.promises, p.node = o ∧
      p.ballot = m.memory.promised ∧ Within p.first p.stop slot ∧
      ∀ x ∈ p.votes, x.slot = slot → Has m.memory.votes slot x.ballot
  elected : m.role = .leader → c.phase1 m.promisers ∧ m.disk.promised = m.memory.promised
  proposed : m.role = .leader → ∀ p ∈ s.proposals, p.ballot = m.memory.promised →
    Kept m.memory s.decisions p
  announced : m.role = .leader → ∀ k, (m.memory.promised, k) ∈ s.notices → k ≤ m.memory.log.length

/-- Each promise of `n` for a higher ballot, sent or yet to be, reports a vote at least this high. -/
def Pinned (s : State) (n : Node) (slot : Slot) (b : Ballot) : Prop :=
  Has (s.member n).disk.votes slot b ∧
    ∀ p ∈ s.promises, p.node = n → b < p.ballot → Within p.first p.stop slot → Has p.votes slot b

def Open (s : State) (n : Node) (slot : Slot) (b : Ballot) : Prop :=
  (∃ a ∈ s.acks, a.node = n ∧ a.ballot = b ∧ a.Covers slot) ∨ (s.member n).disk.promised ≤ b

def Choosable (c : Config) (s : State) (slot : Slot) (b : Ballot) : Prop :=
  ∃ nodes, c.phase2 nodes ∧ ∀ n ∈ nodes, Open s n slot b

/-- `x` is the proposal with which its slot was first decided. -/
structure Settled (c : Config) (s : State) (x : Vote) : Prop where
  proposed : x ∈ s.proposals
  quorum : ∃ nodes, c.phase2 nodes ∧ ∀ n ∈ nodes, Pinned s n x.slot x.ballot
  above : ∀ p ∈ s.proposals, p.slot = x.slot → x.ballot ≤ p.ballot → p.value = x.value
  below : ∀ b < x.ballot, Choosable c s x.slot b → ⟨x.slot, b, x.value⟩ ∈ s.proposals

/-- The facts about messages that speak of no quorum. -/
structure Messages (s : State) : Prop where
  promises : ∀ p ∈ s.promises, p.ballot ≤ (s.member p.node).disk.promised ∧
    ∀ x ∈ p.votes, x ∈ s.proposals ∧ x.ballot ≤ p.ballot
  unique : ∀ p ∈ s.proposals, ∀ q ∈ s.proposals,
    p.slot = q.slot → p.ballot = q.ballot → p.value = q.value
  valid : ∀ p ∈ s.proposals, p.value = 0 ∨ p.value ∈ s.requests
  notices : ∀ p ∈ s.proposals, ∀ k, (p.ballot, k) ∈ s.notices → p.slot < k →
    (p.slot, p.value) ∈ s.decisions
  snapshots : ∀ log ∈ s.snapshots, IsDecided s.decisions log

/-- The facts about quorums. -/
structure Safe (c : Config) (s : State) : Prop where
  acks : ∀ a ∈ s.acks, ∀ slot, a.Covers slot → ¬Decided s.decisions slot →
    Pinned s a.node slot a.ballot ∧ ∃ value, ⟨slot, a.ballot, value⟩ ∈ s.proposals
  undecided : ∀ p ∈ s.proposals, ¬Decided s.decisions p.slot →
    ∀ b < p.ballot, Choosable c s p.slot b → ⟨p.slot, b, p.value⟩ ∈ s.proposals
  decided : ∀ slot value, (slot, value) ∈ s.decisions → ∃ b, Settled c s ⟨slot, b, value⟩

structure Invariant (c : Config) (s : State) : Prop where
  members : ∀ n, (s.member n).Sound c s n
  messages : Messages s
  safe : Safe c s

def Allowed (c : Config) (s : State) (n : Node) (action : Action) : Prop :=
  ∀ x ∈ conditions c s n action, x.2

variable {c : Config} {s : State}

theorem Invariant.agree (h : Invariant c s) {slot v w} (hv : (slot, v) ∈ s.decisions)
    (hw : (slot, w) ∈ s.decisions) : v = w := by
  obtain ⟨a, ha⟩ := h.safe.decided _ _ hv
  obtain ⟨b, hb⟩ := h.safe.decided _ _ hw
  rcases Nat.le_total a b with le | le
  · exact (ha.above _ hb.proposed rfl le).symm
  · exact hb.above _ ha.proposed rfl le

theorem Invariant.valid (h : Invariant c s) {slot v} (hv : (slot, v) ∈ s.decisions) :
    v = 0 ∨ v ∈ s.requests :=
  let ⟨_, settled⟩ := h.safe.decided _ _ hv
  h.messages.valid _ settled.proposed

/-- Phase 1: a leader has heard from a member of each phase 2 quorum. -/
theorem Invariant.heard (h : Invariant c s) (hc : c.Intersect) {n nodes}
    (leads : (s.member n).role = .leader) (quorum : c.phase2 nodes) :
    ∃ o ∈ nodes, (s.member n).memory.promised ≤ (s.member o).disk.promised ∧
      ∀ slot, (s.member n).memory.log.length ≤ slot → ∀ b < (s.member n).memory.promised,
        Pinned s o slot b → Has (s.member n).memory.votes slot b := by
  obtain ⟨o, one, two⟩ := hc _ _ ((h.members n).elected leads).1 quorum
  have collected := fun slot le => (h.members n).collected (by simp [leads]) o slot le (.inr one)
  refine ⟨o, two, ?_, fun slot le b lt pinned => ?_⟩
  · obtain ⟨p, mem, rfl, eq, _⟩ := collected _ (Nat.le_refl _)
    exact eq ▸ (h.messages.promises p mem).1
  · obtain ⟨p, mem, node, eq, within, adopted⟩ := collected slot le
    obtain ⟨x, hx, same, high⟩ := pinned.2 p mem node (eq ▸ lt) within
    obtain ⟨y, hy, same, higher⟩ := adopted x hx same
    exact ⟨y, hy, same, Nat.le_trans high higher⟩

end Paxos
