import Raft.Model

/-! Facts about logs and configurations that do not depend on any step. -/
namespace Raft

variable {a b c p l : Log} {i : Nat}

/-! ## Prefixes -/

theorem comparable (ha : a <:+ l) (hb : b <:+ l) : a <:+ b ∨ b <:+ a :=
  List.suffix_or_suffix_of_suffix ha hb

theorem shorter (ha : a <:+ l) (hb : b <:+ l) (le : a.length ≤ b.length) : a <:+ b :=
  List.suffix_of_suffix_length_le ha hb le

theorem upTo_prefix (l i) : upTo l i <:+ l := List.drop_suffix _ _

theorem length_upTo (le : i ≤ l.length) : (upTo l i).length = i := by simp [upTo]; omega

theorem prefix_upTo : p <:+ upTo l i ↔ p <:+ l ∧ p.length ≤ i := by
  have : (upTo l i).length = l.length - (l.length - i) := List.length_drop
  refine ⟨fun h => ⟨h.trans (upTo_prefix l i), ?_⟩, fun h => shorter h.1 (upTo_prefix l i) ?_⟩
  · have := h.length_le; omega
  · have := h.1.length_le; omega

theorem upTo_length (h : p <:+ l) : upTo l p.length = p :=
  ((prefix_upTo.mpr ⟨h, Nat.le_refl _⟩).eq_of_length (length_upTo h.length_le).symm).symm

theorem upTo_of_prefix (h : p <:+ l) (le : i ≤ p.length) : upTo l i = upTo p i := by
  have := upTo_length ((upTo_prefix p i).trans h)
  rwa [length_upTo le] at this

theorem upTo_zero (l) : upTo l 0 = [] := by simp [upTo]

theorem after_append_upTo (l i) : after l i ++ upTo l i = l := List.take_append_drop _ _

/-! ## Log matching -/

/-- Terms never fall along the log, and each prefix is one of the leader that wrote its last entry.
`logs t` is all that the leader of the term `t` has ever had. -/
def Valid (logs : Nat → Log) : Log → Prop
  | [] => True
  | e :: rest => e :: rest <:+ logs e.term ∧ lastTerm rest ≤ e.term ∧ Valid logs rest

variable {f g : Nat → Log}

theorem Valid.mono (h : ∀ t, f t <:+ g t) : ∀ {l}, Valid f l → Valid g l
  | [], _ => trivial
  | _ :: _, ⟨a, b, c⟩ => ⟨a.trans (h _), b, c.mono h⟩

private theorem Valid.both : ∀ {l}, Valid f l → p <:+ l → Valid f p ∧ lastTerm p ≤ lastTerm l
  | [], v, h => by rw [List.suffix_nil.mp h]; exact ⟨v, Nat.le_refl _⟩
  | e :: rest, v, h => by
    rcases List.suffix_cons_iff.mp h with rfl | h
    · exact ⟨v, Nat.le_refl _⟩
    · exact ⟨(v.2.2.both h).1, Nat.le_trans (v.2.2.both h).2 v.2.1⟩

theorem Valid.part (v : Valid f l) (h : p <:+ l) : Valid f p := (v.both h).1

theorem Valid.older (v : Valid f l) (h : p <:+ l) : lastTerm p ≤ lastTerm l := (v.both h).2

theorem Valid.ofLeader : ∀ {l}, Valid f l → l <:+ f (lastTerm l)
  | [], _ => List.nil_suffix
  | _ :: _, v => v.1

/-- Of two prefixes, the one that ends in the earlier term is the shorter. -/
theorem Valid.byTerm (v : Valid f l) (ha : a <:+ l) (hb : b <:+ l) (lt : lastTerm a < lastTerm b) :
    a <:+ b :=
  (comparable ha hb).resolve_right fun h => Nat.not_le_of_lt lt ((v.part ha).older h)

/-- An index and a term identify a log. -/
theorem Valid.has (va : Valid f a) (vb : Valid f b) : Has a b.length (lastTerm b) ↔ b <:+ a := by
  refine ⟨fun ⟨le, same⟩ => ?_, fun h => ⟨h.length_le, by rw [upTo_length h]⟩⟩
  have mine := (va.part (upTo_prefix a b.length)).ofLeader
  rw [same] at mine
  exact (shorter vb.ofLeader mine (Nat.le_of_eq (length_upTo le).symm)).trans (upTo_prefix _ _)

theorem Valid.shared (va : Valid f a) : ∀ {b}, Valid f b →
    ∃ k, k <:+ a ∧ k <:+ b ∧ k.length = shared a b ∧ ∀ p, p <:+ a → p <:+ b → p <:+ k
  | [], _ => ⟨[], List.nil_suffix, List.nil_suffix, rfl, fun _ _ h => h⟩
  | e :: rest, vb => by
    unfold Raft.shared; split
    next h => exact ⟨_, (va.has vb).mp h, List.suffix_refl _, rfl, fun _ _ h => h⟩
    next no =>
      obtain ⟨k, ka, kb, length, most⟩ := va.shared vb.2.2
      refine ⟨k, ka, kb.trans (List.suffix_cons _ _), length, fun p pa pb => most p pa ?_⟩
      exact (List.suffix_cons_iff.mp pb).resolve_left fun h => no ((va.has vb).mpr (h ▸ pa))

/-! ## Quorums -/

def Overlap (c d : Config) : Prop := ∀ a b, c.quorum a → d.quorum b → ∃ n, n ∈ a ∧ n ∈ b

theorem majorities_meet {voters a b} (ha : majority voters a) (hb : majority voters b) :
    ∃ n, n ∈ a ∧ n ∈ b := by
  refine Classical.byContradiction fun no => ?_
  have := List.length_eq_countP_add_countP (· ∈ a) (l := voters)
  have : voters.countP (· ∈ b) ≤ voters.countP (fun n => ¬decide (n ∈ a)) :=
    List.countP_mono_left fun n _ h => by simpa using fun ha => no ⟨n, ha, by simpa using h⟩
  simp only [majority, decide_eq_true_eq] at ha hb
  omega

theorem Overlap.refl (c) : Overlap c c := fun _ _ ha hb =>
  majorities_meet (Bool.and_eq_true_iff.mp ha).1 (Bool.and_eq_true_iff.mp hb).1

theorem Overlap.symm {c d} (h : Overlap c d) : Overlap d c := fun a b ha hb =>
  (h b a hb ha).imp fun _ => And.symm

theorem Overlap.of_mayBecome {c d : Config} (h : c.mayBecome d) : Overlap c d := by
  intro a b ha hb
  refine majorities_meet (Bool.and_eq_true_iff.mp ha).1 ?_
  unfold Config.mayBecome at h
  unfold Config.quorum at hb
  split at h <;> simp only [decide_eq_true_eq] at h
  · rcases h with h | h <;> simp_all
  · simp_all

/-! ## Changes of the configuration -/

variable [Bootstrap]

/-- The configuration does not change between the prefix `p` and the end of `l`. -/
def Steady (p l : Log) : Prop := p <:+ l ∧ ∀ q, p <:+ q → q <:+ l → config q = config l

theorem Steady.refl (l) : Steady l l :=
  ⟨List.suffix_refl _, fun _ a b => by rw [b.eq_of_length_le a.length_le]⟩

theorem Steady.cons {e} (h : Steady p l) (same : config (e :: l) = config l) :
    Steady p (e :: l) := by
  refine ⟨h.1.trans (List.suffix_cons _ _), fun q a b => ?_⟩
  rcases List.suffix_cons_iff.mp b with rfl | b
  · rfl
  · rw [same, h.2 q a b]

theorem Steady.append : ∀ {es : Log}, (∀ e ∈ es, e.config = none) → Steady p (es ++ p)
  | [], _ => .refl _
  | e :: _, h => (Steady.append fun e m => h e (.tail _ m)).cons (by simp [config, h e (.head _)])

theorem Steady.config (h : Steady p l) : config p = config l := h.2 p (List.suffix_refl _) h.1

/-- Before each change, its leader committed a prefix `c` that ends in its own term and includes
the previous change. `Good c` is what is known of `c`. -/
def Guarded (Good : Log → Prop) : Log → Prop
  | [] => True
  | e :: rest => Guarded Good rest ∧ (config (e :: rest) ≠ config rest →
      Overlap (config rest) (config (e :: rest)) ∧
        ∃ c, Good c ∧ lastTerm c = e.term ∧ Steady c rest)

variable {G H : Log → Prop}

theorem Guarded.mono : ∀ {l}, Guarded G l → (∀ c, c <:+ l → G c → H c) → Guarded H l
  | [], _, _ => trivial
  | e :: rest, ⟨g, change⟩, h =>
    have h c (m : c <:+ rest) := h c (m.trans (List.suffix_cons e rest))
    ⟨g.mono h, fun ne => (change ne).imp_right fun ⟨c, a, b, s⟩ => ⟨c, h c s.1 a, b, s⟩⟩

theorem Guarded.part : ∀ {l}, Guarded G l → p <:+ l → Guarded G p
  | [], g, h => List.suffix_nil.mp h ▸ g
  | _ :: _, g, h => (List.suffix_cons_iff.mp h).elim (· ▸ g) g.1.part

theorem Guarded.lastChange : ∀ {l}, Guarded G l → Steady [] l ∨
    ∃ e rest c, Steady (e :: rest) l ∧ config l ≠ config rest ∧ Overlap (config rest) (config l) ∧
      G c ∧ lastTerm c = e.term ∧ Steady c rest
  | [], _ => .inl (.refl _)
  | e :: l, ⟨g, change⟩ => by
    by_cases same : config (e :: l) = config l
    · exact g.lastChange.imp (·.cons same) fun ⟨e, rest, c, s, more⟩ =>
        ⟨e, rest, c, s.cons same, same ▸ more⟩
    · obtain ⟨overlap, c, more⟩ := change same
      exact .inr ⟨e, l, c, .refl _, same, overlap, more⟩

/-- Why joint consensus is safe. If each of two logs has what was committed before the other's
changes, then only one of them can have a change that the other lacks, and their quorums meet. -/
theorem overlap_of_guarded (va : Valid f a) (vb : Valid f b)
    (ga : Guarded (· <:+ b) a) (gb : Guarded (· <:+ a) b) : Overlap (config a) (config b) := by
  rcases ga.lastChange with sa | ⟨x, ra, ca, sa, newA, oa, inB, ta, sca⟩ <;>
    rcases gb.lastChange with sb | ⟨y, rb, cb, sb, newB, ob, inA, tb, scb⟩
  · rw [← sa.config, ← sb.config]; exact .refl _
  · rw [← sa.2 cb List.nil_suffix inA, scb.config]; exact ob
  · rw [← sb.2 ca List.nil_suffix inB, sca.config]; exact oa.symm
  by_cases ya : y :: rb <:+ ca
  · rw [← sb.2 ca ya inB, sca.config]; exact oa.symm
  by_cases xb : x :: ra <:+ cb
  · rw [← sa.2 cb xb inA, scb.config]; exact ob
  have ay := (comparable inB sb.1).resolve_right ya
  have bx := (comparable inA sa.1).resolve_right xb
  -- Both changes are of the same term, and so of the same leader.
  have same : x.term = y.term := Nat.le_antisymm
    (ta ▸ (vb.part sb.1).older ay) (tb ▸ (va.part sa.1).older bx)
  have ay := (List.suffix_cons_iff.mp ay).resolve_left fun h => ya (h ▸ List.suffix_refl _)
  have bx := (List.suffix_cons_iff.mp bx).resolve_left fun h => xb (h ▸ List.suffix_refl _)
  rcases comparable (same ▸ (va.part sa.1).1) (vb.part sb.1).1 with h | h <;>
    rcases List.suffix_cons_iff.mp h with h | h
  · rw [← sa.config, ← sb.config, h]; exact .refl _
  · rw [← sa.config, scb.2 _ (bx.trans (List.suffix_cons _ _)) h]; exact ob
  · rw [← sa.config, ← sb.config, h]; exact .refl _
  · rw [← sb.config, sca.2 _ (ay.trans (List.suffix_cons _ _)) h]; exact oa.symm

end Raft
