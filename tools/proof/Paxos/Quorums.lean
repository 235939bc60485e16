import Paxos.Members

/-! # Each step keeps the facts about messages and quorums -/

namespace Paxos

variable {c : Config} {s : State} {n : Node} {action : Action}
variable (h : Invariant c s) (ok : Allowed c s n action)
include h ok

local notation "s'" => apply s n action

/-- What a leader has checked before it proposes `p`. -/
structure Fresh (s : State) (m : Member) (p : Vote) : Prop where
  leads : m.role = .leader
  ballot : p.ballot = m.memory.promised
  value : m.memory.log[p.slot]? = some p.value ∨
    m.memory.log.length ≤ p.slot ∧ ¬Has m.memory.votes p.slot p.ballot ∧
      if Has m.memory.votes p.slot 0
      then ∃ x ∈ m.memory.votes, x.slot = p.slot ∧ x.value = p.value ∧
        ¬Has m.memory.votes p.slot (x.ballot + 1)
      else p.value = 0 ∨ p.value ∈ s.requests

omit h in
theorem proposals_step : (s').proposals = s.proposals ∨ ∃ p, Fresh s (s.member n) p ∧
    (s').proposals = p :: s.proposals ∧ (s').decisions = s.decisions ∧
    (s').notices = s.notices := by
  each_action
  case propose =>
    refine .inr ⟨⟨_, _, _⟩, ⟨ok.1, rfl, .inr ⟨ok.2.1.1, ok.2.1.2, ?_⟩⟩, rfl, by simp⟩
    have value := ok.2.2.1
    split at value <;> rename_i has
    · exact (if_pos has).mpr (of_decide_eq_true value)
    · exact (if_neg has).mpr (of_decide_eq_true value)
  case catchUp => exact .inr ⟨_, ⟨ok.1, rfl, .inl ok.2.1⟩, rfl, by simp⟩
  all_goals simp

omit ok in
/-- A new proposal does not contradict one of the same ballot. -/
theorem Fresh.unique {p q} (new : Fresh s (s.member n) p) (old : q ∈ s.proposals)
    (slot : p.slot = q.slot) (ballot : p.ballot = q.ballot) : p.value = q.value := by
  have proposed := (h.members n).proposed new.leads q old (ballot ▸ new.ballot)
  rcases new.value with chosen | ⟨le, empty, _⟩
  · exact h.agree ((h.members n).memory.2 _ _ chosen) (slot ▸ proposed.1 (by grind))
  · exact (empty ⟨q, proposed.2 (slot ▸ le), slot.symm, Nat.le_of_eq ballot⟩).elim

theorem messages_step : Messages s' := by
  have ⟨promises, unique, valid, notices, snapshots⟩ := h.messages
  have own := h.members n
  have g := grows h ok
  constructor
  case promises =>
    intro p mem
    have : p ∈ s.promises ∨ p.node = n ∧ p.ballot = (s.member n).disk.promised ∧
        p.ballot = (s.member n).memory.promised ∧ ∀ x ∈ p.votes, x ∈ (s.member n).memory.votes := by
      revert mem; clear promises unique valid notices snapshots g
      each_action <;> first | exact .inl | grind
    have later := (disk_grows h ok p.node).1
    have := promises p; have := own.memory.1; have := g.proposals
    clear promises unique valid notices snapshots; grind
  case unique =>
    rcases proposals_step ok with eq | ⟨p, new, eq, _⟩ <;> rw [eq]
    · exact unique
    · have := @Fresh.unique c s n h p (new := new)
      clear promises valid notices snapshots; grind
  case valid =>
    have : ∀ v ∈ s.requests, v ∈ (s').requests := by
      clear g; each_action <;> simp +contextual
    suffices ∀ p ∈ (s').proposals, p.value = 0 ∨ p.value ∈ s.requests from
      fun p mem => (this p mem).imp_right (‹∀ v ∈ s.requests, _› _)
    rcases proposals_step ok with eq | ⟨p, new, eq, _⟩ <;> rw [eq]
    · exact valid
    · refine List.forall_mem_cons.mpr ⟨?_, valid⟩
      rcases new.value with chosen | ⟨_, _, value⟩
      · exact h.valid (own.memory.2 _ _ chosen)
      · split at value
        · have ⟨x, mem, _, eq, _⟩ := value
          exact eq ▸ valid x (own.memory.1 x mem).1
        · exact value
  case notices =>
    have proposed := own.proposed; have announced := own.announced; have log := own.memory.2
    clear promises unique valid snapshots g
    unfold IsDecided Kept at *
    each_action <;> grind
  case snapshots =>
    have log := own.memory.2
    clear promises unique valid notices g
    unfold IsDecided at *
    each_action <;> grind

theorem Pinned.step {o slot b} (old : Pinned s o slot b) : Pinned s' o slot b := by
  have ⟨⟨x, mem, same, high⟩, reports⟩ := old
  refine ⟨⟨x, (disk_grows h ok o).2 x mem, same, high⟩, ?_⟩
  have ⟨⟨_, one⟩, _, two⟩ := (h.members o).order
  have mem := two x (one x mem)
  clear one two old
  each_action
  grind

omit h in
theorem acks_step {a} : a ∈ (s').acks → a ∈ s.acks ∨ a.node = n ∧
    a.ballot = (s.member n).disk.promised ∧ ∀ slot, a.Covers slot →
      slot < (s.member n).memory.log.length ∨ Has (s.member n).disk.votes slot a.ballot := by
  each_action <;> first | exact .inl | grind

theorem Choosable.before {slot b} (new : Choosable c s' slot b) : Choosable c s slot b := by
  obtain ⟨nodes, quorum, all⟩ := new
  refine ⟨nodes, quorum, fun o mem => ?_⟩
  rcases all o mem with ⟨a, mem, rest⟩ | le
  · rcases acks_step ok mem with old | ⟨node, ballot, _⟩
    · exact .inl ⟨a, old, rest⟩
    · exact .inr (by grind)
  · exact .inr (Nat.le_trans (disk_grows h ok o).1 le)

omit ok in
/-- A leader that has a vote of ballot `b` or higher proposes the value of such a vote. -/
theorem Fresh.highest {p b} (new : Fresh s (s.member n) p)
    (le : (s.member n).memory.log.length ≤ p.slot) (has : Has (s.member n).memory.votes p.slot b) :
    ∃ high, b ≤ high ∧ ⟨p.slot, high, p.value⟩ ∈ s.proposals := by
  obtain ⟨y, mem, same, high⟩ := has
  rcases new.value with chosen | ⟨_, _, value⟩
  · grind
  · rw [if_pos ⟨y, mem, same, Nat.zero_le _⟩] at value
    obtain ⟨⟨_, ballot, _⟩, voted, rfl, rfl, top⟩ := value
    refine ⟨ballot, Nat.le_of_not_lt fun lt => top ⟨y, mem, same, Nat.le_trans lt high⟩, ?_⟩
    exact ((h.members n).memory.1 _ voted).1

variable (hc : c.Intersect)
include hc

omit ok in
theorem Fresh.undecided {p b} (new : Fresh s (s.member n) p) (un : ¬Decided s.decisions p.slot)
    (lt : b < p.ballot) (can : Choosable c s p.slot b) : ⟨p.slot, b, p.value⟩ ∈ s.proposals := by
  have le := Nat.le_of_not_lt fun lt => un ((h.members n).memory.2.lt lt)
  have ⟨nodes, quorum, all⟩ := can
  obtain ⟨o, mem, promised, heard⟩ := h.heard hc new.leads quorum
  rw [new.ballot] at lt
  rcases all o mem with ⟨a, sent, rfl, rfl, covers⟩ | low
  · have pinned := (h.safe.acks a sent _ covers un).1
    obtain ⟨high, above, mem⟩ := new.highest h le (heard _ le _ lt pinned)
    rcases Nat.eq_or_lt_of_le above with rfl | lt
    · exact mem
    · exact h.safe.undecided _ mem un _ lt can
  · exact absurd (Nat.le_trans promised low) (Nat.not_le_of_lt lt)

theorem Settled.step {x} (old : Settled c s x) (decided : (x.slot, x.value) ∈ s.decisions ∨
    (s').proposals = s.proposals) : Settled c s' x := by
  have g := grows h ok
  have ⟨nodes, quorum, all⟩ := old.quorum
  refine ⟨g.proposals _ old.proposed, ⟨nodes, quorum, fun o mem => (all o mem).step h ok⟩, ?_,
    fun b lt can => g.proposals _ (old.below b lt (can.before h ok))⟩
  rcases decided.symm with eq | decided
  · exact eq ▸ old.above
  rcases proposals_step ok with eq | ⟨p, new, eq, _⟩ <;> rw [eq]
  · exact old.above
  refine List.forall_mem_cons.mpr ⟨fun same high => ?_, old.above⟩
  rcases Nat.eq_or_lt_of_le high with eq | lt
  · exact new.unique h old.proposed same eq.symm
  rcases new.value with chosen | ⟨le, _⟩
  · exact h.agree ((h.members n).memory.2 _ _ chosen) (same ▸ decided)
  obtain ⟨o, mem, _, heard⟩ := h.heard hc new.leads quorum
  have has := heard _ le _ (new.ballot ▸ lt) (same ▸ all o mem)
  obtain ⟨b, above, mem⟩ := new.highest h le has
  exact old.above ⟨p.slot, b, p.value⟩ mem same above

omit ok hc in
/-- A proposal that a quorum has acknowledged settles its slot, or repeats what did. -/
theorem settles {p} (proposed : p ∈ s.proposals) (quorum : c.phase2 (ackers s p.slot p.ballot)) :
    ∃ b, Settled c s ⟨p.slot, b, p.value⟩ := by
  have acked : ∀ o ∈ ackers s p.slot p.ballot,
      ∃ a ∈ s.acks, a.node = o ∧ a.ballot = p.ballot ∧ a.Covers p.slot := by
    grind [ackers]
  have can : Choosable c s p.slot p.ballot := ⟨_, quorum, fun o mem => .inl (acked o mem)⟩
  by_cases un : Decided s.decisions p.slot
  · obtain ⟨value, decided⟩ := un
    obtain ⟨b, first⟩ := h.safe.decided _ _ decided
    suffices p.value = value from ⟨b, this ▸ first⟩
    rcases Nat.lt_or_ge p.ballot b with lt | le
    · exact h.messages.unique _ proposed _ (first.below _ lt can) rfl rfl
    · exact first.above p proposed rfl le
  · refine ⟨p.ballot, proposed, ⟨_, quorum, fun o mem => ?_⟩, fun q mem same le => ?_,
      h.safe.undecided p proposed un⟩
    · obtain ⟨a, sent, rfl, eq, covers⟩ := acked o mem
      exact eq ▸ (h.safe.acks a sent _ covers un).1
    · dsimp only at same le
      rcases Nat.eq_or_lt_of_le le with eq | lt
      · exact h.messages.unique _ mem _ proposed same eq.symm
      · have := h.safe.undecided q mem (same ▸ un) _ lt (same ▸ can)
        exact h.messages.unique _ this p proposed same rfl

theorem safe_step : Safe c s' := by
  have g := grows h ok
  have before {slot} (un : ¬Decided (s').decisions slot) : ¬Decided s.decisions slot :=
    fun ⟨v, mem⟩ => un ⟨v, g.decisions _ mem⟩
  constructor
  case acks =>
    intro a mem slot covers un
    suffices Pinned s a.node slot a.ballot ∧ ∃ v, ⟨slot, a.ballot, v⟩ ∈ s.proposals from
      ⟨this.1.step h ok, this.2.imp fun _ => g.proposals _⟩
    rcases acks_step ok mem with old | ⟨rfl, ballot, all⟩
    · exact h.safe.acks a old slot covers (before un)
    have has := (all slot covers).resolve_left fun lt => before un ((h.members _).memory.2.lt lt)
    refine ⟨⟨has, fun p mem node lt => ?_⟩, ?_⟩
    · exact absurd (ballot ▸ node ▸ (h.messages.promises p mem).1) (Nat.not_le_of_lt lt)
    · obtain ⟨⟨_, b, v⟩, voted, rfl, high⟩ := has
      have ⟨proposed, low⟩ := (h.members _).disk.1 _ voted
      exact ⟨v, Nat.le_antisymm (ballot ▸ low) high ▸ proposed⟩
  case undecided =>
    intro p mem un b lt can
    refine g.proposals _ ?_
    have old (mem) := h.safe.undecided p mem (before un) b lt (can.before h ok)
    rcases proposals_step ok with eq | ⟨q, new, eq, _⟩ <;> rw [eq] at mem
    · exact old mem
    rcases List.mem_cons.mp mem with rfl | mem
    · exact new.undecided h hc (before un) lt (can.before h ok)
    · exact old mem
  case decided =>
    intro slot value mem
    have : (slot, value) ∈ s.decisions ∨ (s').proposals = s.proposals ∧ ∃ b,
        ⟨slot, b, value⟩ ∈ (s.member n).memory.votes ∧ c.phase2 (ackers s slot b) := by
      revert mem; clear before g
      each_action <;> first | exact .inl | grind
    rcases this with old | ⟨same, b, voted, quorum⟩
    · exact (h.safe.decided _ _ old).imp fun _ it => it.step h ok hc (.inl old)
    · exact (settles h ((h.members n).memory.1 _ voted).1 quorum).imp
        fun _ it => it.step h ok hc (.inr same)

theorem Invariant.step : Invariant c s' :=
  ⟨members_step h ok, messages_step h ok, safe_step h ok hc⟩

end Paxos
