import Raft.Elections

/-! A leader's proposals and commits keep the invariant. -/
namespace Raft

variable [Bootstrap] {h : History} {n : NodeId} {x : Node} (s : Sound h) (ok : NodeOk h n x)
include s ok

theorem propose_ok {value next} (r : (step h.sent n x (.propose value next)).Allowed) :
    Preserves h n (step h.sent n x (.propose value next)) := by
  open_rules r
  obtain ⟨role, established, settled, joint⟩ := r
  have l := ok.leader role
  let e : Entry := ⟨x.term, value, next⟩
  have longer : x.log <:+ e :: x.log := List.suffix_cons _ _
  have guarded : Guarded h.committed (e :: x.log) := by
    refine ⟨s.guarded ok.memory.valid, fun change => ?_⟩
    have changes : ¬(next = none ∨ (x.log = [] ∧ next = some Bootstrap.config)) := by
      rintro (rfl | ⟨empty, rfl⟩)
      · exact change rfl
      · exact change (by rw [empty]; rfl)
    have own := established.resolve_left changes
    have steady := Steady.append (p := upTo x.log x.commit) (settled.resolve_left changes)
    rw [after_append_upTo] at steady
    refine ⟨?_, _, l.counted own, own, steady⟩
    cases next with
    | none => exact .refl _
    | some c => exact .of_mayBecome joint
  let g : History := { h with log := put h.log x.term (e :: x.log) }
  have other {t} (ne : t ≠ x.term) : g.log t = h.log t := if_neg ne
  have own : g.log x.term = e :: x.log := if_pos rfl
  have le : Grows h g :=
    { log := fun t => by
        by_cases eq : t = x.term
        · rwa [eq, own, l.own]
        · rw [other eq]; exact List.suffix_refl _
      kept := fun p _ kept t a b leader => by
        have has := kept t a b leader
        by_cases eq : t = x.term
        · rw [eq, own] at has
          rw [eq, l.own]
          exact (List.suffix_cons_iff.mp has).resolve_left fun new => Nat.ne_of_lt a (new ▸ eq.symm)
        · rwa [← other eq] }
  have valid : Valid g.log (e :: x.log) :=
    ⟨own ▸ List.suffix_refl _, ok.memory.older, ok.memory.valid.mono le.log⟩
  have mine := ok.stepDown.grow le (fun _ => .inl) ok.voted ok.stepDown.asked ok.stepDown.won nofun
  have ⟨_, _, _⟩ := ok.indexes
  have old {p} (part : p <:+ e :: x.log) (short : p.length ≤ x.log.length) :=
    shorter part longer short
  have same : upTo (e :: x.log) x.commit = upTo x.log x.commit := upTo_of_prefix longer ok.commit.1
  have leads {other : Role} (is : x.role = other) (ne : other ≠ .leader := by decide) : False :=
    ne (is ▸ role)
  refine ⟨g, rfl, le, s.grow le (logs := fun t => ?_) (oneVote := s.oneVote),
    { mine with
      memory := ⟨valid, Nat.le_refl _,
        fun p a kept => (mine.memory.keeps p a kept).imp_left (·.trans longer), mine.memory.promise⟩
      indexes := ⟨‹_›, ‹_›, Nat.le_succ_of_le ‹_›⟩
      onDisk := fun p part (short : _ ≤ x.durable) => ok.onDisk p (old part (by omega)) short
      inWrite := fun p part (short : _ ≤ x.pending) => ok.inWrite p (old part (by omega)) short
      asked := fun t i l m => ⟨(ok.asked t i l m).1, fun is => (leads is).elim⟩
      won := ok.won
      verified := mine.verified.imp fun _ => .imp_left (·.trans longer)
      commit := ⟨Nat.le_succ_of_le ok.commit.1, x.term, show Chosen g _ (upTo (e :: _) _) from
        same ▸ l.chosen⟩
      follower := ok.follower
      candidate := fun is => (leads is).elim
      leader := fun _ => show LeaderOk g n x.term (e :: x.log) x.commit from
        ⟨l.won, own, same ▸ l.chosen, same ▸ l.counted, l.latest⟩ },
    fun m ne => {
      log := fun t leader => other fun eq =>
        ne (Option.some.inj (leader.symm.trans (eq ▸ l.won))) }⟩
  by_cases eq : t = x.term
  · rw [eq, own]; exact .inr ⟨by simp [g, l.won], valid, Nat.le_refl _, guarded⟩
  · exact .inl (other eq)

theorem commit_ok {index acks} (r : (step h.sent n x (.commit index acks)).Allowed) :
    Preserves h n (step h.sent n x (.commit index acks)) := by
  open_rules r
  obtain ⟨role, rises, ⟨within, term⟩, sent, quorum⟩ := r
  have l := ok.leader role
  have valid := ok.memory.valid
  have length := length_upTo within
  have part := upTo_prefix x.log index
  generalize eq : upTo x.log index = p at term length part
  have ne : p ≠ [] := by rintro rfl; simp at length; omega
  have counted : Counted h p := by
    refine ⟨ne, x.log, _, part, by rw [term, l.own]; exact List.suffix_refl _, quorum, ?_,
      (s.guarded valid).mono fun c mine hc => ⟨hc, ?_⟩⟩
    · refine List.forall_mem_map.mpr fun a mem => ?_
      obtain ⟨q, own, covers, acked⟩ := s.means _ (sent a mem).2
      exact acked p (shorter part (l.own ▸ own) (by have := (sent a mem).1; omega)) ne term
    · refine Nat.lt_of_not_le fun long => ?_
      have := (valid.part mine).older (shorter part mine long)
      have := valid.older mine
      have := ok.memory.older
      have := l.latest c hc (by omega)
      omega
  let g : History := { h with committed := fun q => h.committed q ∨ q = p }
  have le : Grows h g := { committed := fun _ => .inl }
  have mine := ok.stepDown.grow le (fun _ => .inl) ok.voted ok.stepDown.asked ok.stepDown.won nofun
  have chosen : Chosen g x.term (upTo x.log index) :=
    .inr ⟨p, .inr rfl, Nat.le_of_eq term, eq ▸ List.suffix_refl _⟩
  exact ⟨g, rfl, le,
    s.grow le (committed := fun q => Or.imp_right fun (new : q = p) => new ▸ counted)
      (oneVote := s.oneVote),
    { mine with
      asked := ok.asked, won := ok.won, follower := ok.follower
      commit := ⟨within, _, chosen⟩
      candidate := fun is => ⟨(ok.candidate is).1, .inl chosen⟩
      leader := fun _ => ⟨l.won, l.own, chosen, fun _ => .inr eq, fun q hq own => hq.elim
        (fun old => Nat.le_trans (l.latest q old own) (Nat.le_of_lt rises))
        fun new => Nat.le_of_eq (new ▸ length)⟩ },
    fun m ne => {
      committed := fun q leader hq => hq.resolve_right fun new =>
        ne (Option.some.inj (leader.symm.trans (by rw [new, term, l.won]))) }⟩

end Raft
