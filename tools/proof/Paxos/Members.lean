import Paxos.Invariant

/-! # Each step keeps the facts about members -/

namespace Paxos

variable {c : Config} {s : State} {n : Node} {action : Action}

set_option hygiene false in
/-- One goal for each action, with its conditions in `ok` and its effect unfolded. -/
macro "each_action" : tactic => `(tactic| (
  cases action <;> simp only [apply] <;> (try split) <;> (try simp only [put, if_true]) <;>
  (try assumption) <;>
  simp only [Allowed, conditions, List.forall_mem_cons, decide_eq_true_eq] at ok))

theorem IsDecided.append {d log v} (h : IsDecided d log) (last : (log.length, v) ∈ d) :
    IsDecided d (log ++ [v]) := by
  grind [IsDecided]

theorem IsDecided.lt {d log slot} (h : IsDecided d log) (lt : slot < log.length) : Decided d slot :=
  ⟨_, h _ _ (List.getElem?_eq_getElem lt)⟩

/-- What a step of `n` means to the others. -/
structure Grows (c : Config) (n : Node) (s t : State) : Prop where
  others : ∀ o, o ≠ n → t.member o = s.member o
  proposals : ∀ p ∈ s.proposals, p ∈ t.proposals
  promises : ∀ p ∈ s.promises, p ∈ t.promises
  decisions : ∀ d ∈ s.decisions, d ∈ t.decisions
  ownProposals : ∀ p ∈ t.proposals, p ∈ s.proposals ∨ c.owner p.ballot = n
  ownNotices : ∀ x ∈ t.notices, x ∈ s.notices ∨ c.owner x.1 = n

theorem grows (h : Invariant c s) (ok : Allowed c s n action) :
    Grows c n s (apply s n action) := by
  have owns := (h.members n).owns
  each_action <;> constructor <;> first
    | exact fun _ => id
    | exact fun _ => .inl
    | exact fun _ ne => if_neg ne
    | grind

theorem Store.Sound.mono {st : Store} {t} (h : st.Sound s.proposals s.decisions)
    (g : Grows c n s t) : st.Sound t.proposals t.decisions :=
  ⟨fun x mem => ⟨g.proposals _ (h.1 x mem).1, (h.1 x mem).2⟩,
    fun _ _ eq => g.decisions _ (h.2 _ _ eq)⟩

theorem others_step {m : Member} {t o} (h : m.Sound c s o) (g : Grows c n s t) (ne : o ≠ n) :
    m.Sound c t o :=
  have ⟨_, _, promises, decisions, ownProposals, ownNotices⟩ := g
  { h with
    memory := h.memory.mono g
    writing := h.writing.mono g
    disk := h.disk.mono g
    used := fun b own _ => h.used b own (by grind)
    collected := fun role o slot le heard =>
      let ⟨p, mem, rest⟩ := h.collected role o slot le heard
      ⟨p, promises p mem, rest⟩
    proposed := fun role p _ eq => by
      have := h.proposed role p (by have := h.owns; grind) eq
      grind [Kept]
    announced := fun role k _ => h.announced role k (by have := h.owns; grind) }

section
variable (h : Invariant c s) (ok : Allowed c s n action)
include h ok

local notation "s'" => apply s n action
local notation "m'" => State.member (apply s n action) n

theorem memory_step : (m').memory.Sound (s').proposals (s').decisions := by
  have memory := (h.members n).memory
  have disk := (h.members n).disk
  each_action
  case h_2 p eq =>
    have := (h.messages.promises p (List.mem_of_getElem? eq)).2
    exact ⟨by have := memory.1; grind, memory.2⟩
  case choose =>
    exact ⟨memory.1, .append (fun _ _ eq => .tail _ (memory.2 _ _ eq)) (.head _)⟩
  case learn =>
    obtain ⟨_, voted, ⟨⟨_, k⟩, notice, rfl, lt⟩, _⟩ := ok
    exact ⟨memory.1, memory.2.append (h.messages.notices _ (memory.1 _ voted).1 k notice lt)⟩
  case install => exact ⟨memory.1, h.messages.snapshots _ ok.2.1.1⟩
  all_goals exact ⟨by have := memory.1; grind, memory.2⟩

theorem writes_step : (m').writing.Sound (s').proposals (s').decisions ∧
    (m').disk.Sound (s').proposals (s').decisions := by
  have old := h.members n
  have : ((m').writing = (s.member n).memory ∨ (m').writing = (s.member n).writing ∨
      (m').writing = (s.member n).disk) ∧
      ((m').disk = (s.member n).writing ∨ (m').disk = (s.member n).disk) := by
    each_action <;> simp
  have g := grows h ok
  rcases this with ⟨a | a | a, b | b⟩ <;>
    simp only [a, b, old.memory.mono g, old.writing.mono g, old.disk.mono g, and_self]

theorem order_step : ((m').disk.Before (m').writing ∧ (m').writing.Before (m').memory) ∧
    (s.member n).disk.Before (m').disk := by
  have order := (h.members n).order
  unfold Store.Before at *
  each_action <;> first | exact ⟨order, Nat.le_refl _, fun _ => id⟩ | grind

theorem role_step : ((m').role ≠ .follower → c.owner (m').memory.promised = n) ∧
    ((m').role = .leader → c.phase1 (m').promisers ∧ (m').disk.promised = (m').memory.promised) := by
  have owns := (h.members n).owns
  have elected := (h.members n).elected
  have ⟨⟨_, _⟩, _, _⟩ := (h.members n).order
  each_action <;> first | exact ⟨owns, elected⟩ | grind

theorem used_step : ∀ b, c.owner b = n →
    (∃ p ∈ (s').proposals, p.ballot = b) ∨ (∃ k, (b, k) ∈ (s').notices) →
    b ≤ (m').disk.promised ∧ ((m').role = .candidate → b ≠ (m').memory.promised) := by
  intro b own
  have used := (h.members n).used b own
  have elected := (h.members n).elected
  have one := (h.members n).order.1.1
  have two := (h.members n).order.2.1
  each_action <;> grind

theorem collected_step (o slot) : (m').role ≠ .follower → (m').memory.log.length ≤ slot →
    slot < (m').next o ∨ o ∈ (m').promisers → ∃ p ∈ (s').promises, p.node = o ∧
      p.ballot = (m').memory.promised ∧ Within p.first p.stop slot ∧
      ∀ x ∈ p.votes, x.slot = slot → Has (m').memory.votes slot x.ballot := by
  have collected := fun role => (h.members n).collected role o slot
  each_action
  case h_2 p eq =>
    intro role le heard
    by_cases old : slot < (s.member n).next o ∨ o ∈ (s.member n).promisers
    · obtain ⟨q, mem, a, b, c, adopted⟩ := collected role le old
      refine ⟨q, mem, a, b, c, fun x mem same => ?_⟩
      have ⟨y, mem, rest⟩ := adopted x mem same
      exact ⟨y, List.mem_append_right _ mem, rest⟩
    · clear collected
      have : p.node = o ∧ p.ballot = (s.member n).memory.promised ∧
          Within p.first p.stop slot := by
        cases stop : p.stop <;> simp only [stop] at heard <;> grind
      refine ⟨p, List.mem_of_getElem? eq, this.1, this.2.1, this.2.2, fun x mem same => ?_⟩
      by_cases has : Has (s.member n).memory.votes x.slot x.ballot
      · have ⟨y, mem, rest⟩ := has
        exact ⟨y, List.mem_append_right _ mem, same ▸ rest⟩
      · exact ⟨x, List.mem_append_left _ (List.mem_filter.mpr
          ⟨mem, decide_eq_true ⟨same ▸ le, has⟩⟩), same, Nat.le_refl _⟩
  case follow | campaign | resign | crash => simp
  all_goals
    intro role le heard
    obtain ⟨p, mem, a, b, c, adopted⟩ :=
      collected (by clear collected; grind) (by clear collected; grind) heard
    refine ⟨p, by simp [mem], a, b, c, fun x mem same => ?_⟩
    have ⟨y, mem, rest⟩ := adopted x mem same
    exact ⟨y, by simp [mem], rest⟩

theorem proposed_step (p : Vote) : (m').role = .leader → p ∈ (s').proposals →
    p.ballot = (m').memory.promised → Kept (m').memory (s').decisions p := by
  have proposed := fun role => (h.members n).proposed role p
  have owns := (h.members n).owns
  unfold Kept at *
  each_action
  case lead => have := (h.members n).used p.ballot; grind
  case catchUp => have := (h.members n).memory.2 _ _ ok.2.1; grind
  case choose =>
    have := h.messages.unique _ ((h.members n).memory.1 _ ok.1).1 p
    grind
  all_goals grind

theorem announced_step (k) : (m').role = .leader → ((m').memory.promised, k) ∈ (s').notices →
    k ≤ (m').memory.log.length := by
  have announced := fun role => (h.members n).announced role k
  each_action
  case lead =>
    have := (h.members n).used _ ((h.members n).owns (by simp [ok.1]))
    grind
  all_goals grind

theorem members_step (o) : ((s').member o).Sound c s' o := by
  by_cases own : o = n
  · subst own
    exact ⟨memory_step h ok, (writes_step h ok).1, (writes_step h ok).2, (order_step h ok).1,
      (role_step h ok).1, used_step h ok, fun role o slot => collected_step h ok o slot role,
      (role_step h ok).2, fun role p => proposed_step h ok p role,
      fun role k => announced_step h ok k role⟩
  · exact (grows h ok).others o own ▸ others_step (h.members o) (grows h ok) own

theorem disk_grows (o) : (s.member o).disk.Before ((s').member o).disk := by
  by_cases own : o = n
  · exact own ▸ (order_step h ok).2
  · exact (grows h ok).others o own ▸ ⟨Nat.le_refl _, fun _ => id⟩

end

end Paxos
