import Paxos.Quorums

/-! # What is proved of Multi-Paxos, for any members and any quorums that intersect -/

namespace Paxos

variable {c : Config} {s t : State}

theorem step_ok {n action} (eq : step c s n action = .ok t) :
    Allowed c s n action ∧ t = apply s n action := by
  unfold step at eq
  split at eq <;> simp_all [Allowed]

theorem Invariant.initial : Invariant c {} := by
  refine ⟨fun _ => ?_, ?_, ?_⟩ <;> constructor <;> simp [Store.Sound, Store.Before, IsDecided]

theorem Leads.keeps (hc : c.Intersect) (run : Leads c s t) (h : Invariant c s) :
    Invariant c t ∧ ∀ d ∈ s.decisions, d ∈ t.decisions := by
  induction run with
  | refl => exact ⟨h, fun _ => id⟩
  | step _ eq ih =>
    obtain ⟨ok, rfl⟩ := step_ok eq
    exact ⟨ih.1.step ok hc, fun d mem => (grows ih.1 ok).decisions d (ih.2 d mem)⟩

/-- The value that member `n` knows to be chosen in a slot, and may apply. -/
def State.chosen (s : State) (n : Node) (slot : Slot) : Option Value :=
  (s.member n).memory.log[slot]?

/-- **Agreement.** No member ever learns another value in a slot than any member did before. -/
theorem agreement (hc : c.Intersect) (first : Leads c {} s) (later : Leads c s t) {a b slot v w}
    (hv : s.chosen a slot = some v) (hw : t.chosen b slot = some w) : v = w :=
  have before := (first.keeps hc .initial).1
  have ⟨after, kept⟩ := later.keeps hc before
  after.agree (kept _ ((before.members a).memory.2 _ _ hv)) ((after.members b).memory.2 _ _ hw)

/-- **Validity.** A chosen value is the no-op, or was requested by a client. -/
theorem validity (hc : c.Intersect) (run : Leads c {} s) {n slot v}
    (hv : s.chosen n slot = some v) : v = 0 ∨ v ∈ s.requests :=
  have h := (run.keeps hc .initial).1
  h.valid ((h.members n).memory.2 _ _ hv)

/-- info: 'Paxos.agreement' depends on axioms: [propext, Classical.choice, Quot.sound] -/
#guard_msgs in #print axioms agreement
/-- info: 'Paxos.validity' depends on axioms: [propext, Classical.choice, Quot.sound] -/
#guard_msgs in #print axioms validity

end Paxos
