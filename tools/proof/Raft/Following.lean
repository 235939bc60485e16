import Raft.Elections

/-! A follower's appends and snapshots keep the invariant. -/
namespace Raft

variable [Bootstrap] {h : History} {n : NodeId} {x : Node} {p k new : Log}

/-- A node that is neither candidate nor leader may cut its log back to `k` and go on to `new`, if
it drops nothing that it must keep. -/
theorem NodeOk.replace (ok : NodeOk h n x) (role : x.role = .follower ∨ x.role = .waiting)
    (valid : Valid h.log new) (older : lastTerm new ≤ x.term)
    (mine : k <:+ x.log) (theirs : k <:+ new)
    (acked : ∀ p, h.acked n p → Kept h p (x.term + 1) → p <:+ x.log → p <:+ k)
    (commit : x.commit ≤ k.length) :
    NodeOk h n { x.replace k.length new with verified := 0 } := by
  have old {p i} (part : p <:+ new) (short : p.length ≤ min i k.length) :
      p <:+ x.log ∧ p.length ≤ i :=
    ⟨(shorter part theirs (by omega)).trans mine, by omega⟩
  have same : upTo new x.commit = x.committed :=
    (upTo_of_prefix theirs commit).trans (upTo_of_prefix mine commit).symm
  have isNot {other : Role} (is : x.role = other)
      (ne : ¬(other = .follower ∨ other = .waiting) := by decide) : False := ne (is ▸ role)
  exact { ok with
    memory := ⟨valid, older, fun p a kept =>
      have ⟨part, safe⟩ := ok.memory.keeps p a kept
      have part := acked p a kept part
      ⟨part.trans theirs, Nat.le_min.mpr ⟨safe, part.length_le⟩⟩, ok.memory.promise⟩
    indexes := by have := ok.indexes; have := theirs.length_le; simp only [Node.replace]; omega
    onDisk := fun p a b => ok.onDisk p (old a b).1 (old a b).2
    inWrite := fun p a b => ok.inWrite p (old a b).1 (old a b).2
    asked := fun t i l m => ⟨(ok.asked t i l m).1, fun is => (isNot is).elim⟩
    verified := ⟨[], List.nil_suffix, rfl, List.nil_suffix⟩
    commit := ⟨Nat.le_trans commit theirs.length_le, show ∃ t, Chosen h t (upTo new x.commit) from
      same ▸ ok.commit.2⟩
    candidate := fun is => (isNot is).elim
    leader := fun is => (isNot is).elim }

theorem NodeOk.verify {index} (ok : NodeOk h n x) (mine : p <:+ x.log) (length : p.length = index)
    (theirs : p <:+ h.log x.term) : NodeOk h n { x with verified := index } :=
  { ok with verified := ⟨p, mine, length, theirs⟩ }

theorem NodeOk.learn (ok : NodeOk h n x) (role : x.role ≠ .leader) (mine : p <:+ x.log)
    (chosen : Chosen h x.term p) : NodeOk h n { x with commit := max x.commit p.length } := by
  rcases Nat.le_total p.length x.commit with le | le
  · rwa [Nat.max_eq_left le]
  rw [Nat.max_eq_right le]
  rw [← upTo_length mine] at chosen
  exact { ok with
    commit := ⟨mine.length_le, _, chosen⟩
    candidate := fun is => ⟨(ok.candidate is).1, .inl chosen⟩
    leader := fun is => absurd is role }

variable (s : Sound h) (ok : NodeOk h n x)
include s ok

/-- What a node must keep is in the log of some leader between the term `t` and its own. -/
theorem kept_in_leader {t} (acked : h.acked n p) (kept : Kept h p (x.term + 1)) (le : t ≤ x.term)
    (leader : h.leader t ≠ none) : ∃ u, t ≤ u ∧ u ≤ x.term ∧ p <:+ h.log u := by
  have := ok.acked p acked
  have := ok.terms
  by_cases earlier : lastTerm p < t
  · exact ⟨t, Nat.le_refl _, le, kept t earlier (by omega) leader⟩
  · exact ⟨lastTerm p, by omega, by omega, s.acked n p acked⟩

theorem append_ok {leader prev term entries commit stop}
    (r : (step h.sent n x (.append leader prev term entries commit stop)).Allowed) :
    Preserves h n (step h.sent n x (.append leader prev term entries commit stop)) := by
  open_rules r
  obtain ⟨role, sent, has, ⟨fromKeep, toEnd⟩, stays⟩ := r
  obtain ⟨p, c, theirs, rfl, rfl, inLeader, told, chosen⟩ := s.means _ sent
  dsimp only at theirs inLeader chosen
  have valid := ok.memory.valid
  have matched := (valid.has (s.valid ((List.suffix_append _ _).trans theirs))).mp has
  refine .quiet s ?_
  rw [upTo_length matched] at fromKeep toEnd stays ⊢
  generalize entries ++ p = offered at *
  obtain ⟨k, mine, inOffer, keep, most⟩ := valid.shared (s.valid theirs)
  rw [← keep] at fromKeep stays ⊢
  have length := length_upTo toEnd
  have taken := (upTo_prefix offered stop).trans theirs
  have learnt : (upTo (upTo offered stop) (min commit stop)).length = min commit stop :=
    length_upTo (by omega)
  have chosen := chosen.part
    (shorter ((upTo_prefix _ (min commit stop)).trans taken) inLeader (by omega))
  have notLeader : x.role ≠ .leader := by simp [role]
  obtain ⟨v, verified, was, agreed⟩ := ok.verified
  split
  next all =>
    have got := (upTo_prefix offered stop).trans (inOffer.eq_of_length all ▸ mine)
    have ok := learnt ▸ ok.learn notLeader ((upTo_prefix _ _).trans got) chosen
    rcases Nat.le_total stop x.verified with le | le
    · exact ok.verify verified (by omega) agreed
    · exact ok.verify got (by omega) taken
  next conflict =>
    have cut {q} (a : q <:+ x.log) (b : q <:+ h.log x.term) : q <:+ k :=
      most q a <| (comparable b theirs).resolve_right fun all => conflict <|
        Nat.le_antisymm inOffer.length_le (most _ (all.trans a) (List.suffix_refl _)).length_le
    have ok := ok.replace (.inl role) (s.valid taken) (s.older taken) mine
      (prefix_upTo.mpr ⟨inOffer, fromKeep⟩) (fun q acked kept part =>
        have ⟨u, a, b, has⟩ := kept_in_leader s ok acked kept (Nat.le_refl _) (ok.follower role)
        cut part (Nat.le_antisymm b a ▸ has)) (stays.resolve_left conflict)
    have ok := learnt ▸ ok.learn notLeader (upTo_prefix _ _) chosen
    have := (cut verified agreed).length_le
    exact ok.verify (p := upTo offered stop) (List.suffix_refl _) (by omega) taken

theorem install_ok {leader term p} (r : (step h.sent n x (.install leader term p)).Allowed) :
    Preserves h n (step h.sent n x (.install leader term p)) := by
  open_rules r
  obtain ⟨notLeader, earlier, sent⟩ := r
  have chosen : Chosen h term p := s.means _ sent
  have now := chosen.later earlier
  have ⟨valid, older⟩ := s.chosen_valid now
  have inLeader (role : x.role = .follower) := s.chosen_in_leader chosen earlier (ok.follower role)
  obtain ⟨v, verified, was, agreed⟩ := ok.verified
  refine .quiet s ?_
  by_cases has : Has x.log p.length (lastTerm p)
  · rw [if_pos has]
    have mine := (ok.memory.valid.has valid).mp has
    have ok := ok.learn notLeader mine now
    split
    next role =>
      rcases Nat.le_total p.length x.verified with le | le
      · exact ok.verify verified (by omega) agreed
      · exact ok.verify mine (by omega) (inLeader role)
    · exact ok.verify List.nil_suffix rfl List.nil_suffix
  rw [if_neg has]
  have lacks := mt (ok.memory.valid.has valid).mpr has
  obtain ⟨k, mine, theirs, keep, most⟩ := ok.memory.valid.shared valid
  rw [← keep]
  have cut {q} (a : q <:+ x.log) (b : q <:+ p ∨ p <:+ q) : q <:+ k :=
    most q a (b.resolve_right fun all => lacks (all.trans a))
  have commit : x.commit ≤ k.length := by
    obtain ⟨within, _, known⟩ := ok.commit
    exact length_upTo within ▸ (cut (upTo_prefix _ _) (s.chosen_comparable known chosen)).length_le
  have acked q (acked : h.acked n q) (kept : Kept h q (x.term + 1)) (part : q <:+ x.log) :
      q <:+ k := by
    by_cases empty : q = []
    · exact empty ▸ List.nil_suffix
    rcases chosen with rfl | ⟨c, hc, old, pc⟩
    · exact absurd List.nil_suffix lacks
    obtain ⟨u, le, _, has⟩ :=
      kept_in_leader s ok acked kept (Nat.le_trans old earlier) (s.ownLeader hc)
    exact cut part (comparable has (pc.trans (s.leader_has hc le (s.hasLeader has empty))))
  by_cases role : x.role = .follower
  · simp only [if_pos role]
    have := ((cut verified (comparable agreed (inLeader role))).trans theirs).length_le
    have ok :=
      (ok.follow (ok.follower role)).replace (.inl rfl) valid older mine theirs acked commit
    exact (ok.learn nofun (List.suffix_refl p) now).verify (List.suffix_refl p)
      (by omega) (inLeader role)
  · simp only [if_neg role]
    exact (ok.stepDown.replace (.inr rfl) valid older mine theirs acked commit).learn nofun
      (List.suffix_refl p) now

end Raft
