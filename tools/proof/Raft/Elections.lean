import Raft.Invariant

/-! The steps of an election keep the invariant. -/
namespace Raft

def put {α} (f : Nat → α) (key : Nat) (value : α) : Nat → α :=
  fun k => if k = key then value else f k

variable [Bootstrap] {h : History} {n : NodeId} {x : Node}

theorem NodeOk.stepDown (ok : NodeOk h n x) : NodeOk h n { x with role := .waiting } :=
  { ok with
    asked := fun t i l m => ⟨(ok.asked t i l m).1, nofun⟩
    won := fun t m => ⟨(ok.won t m).1, nofun⟩
    follower := nofun, candidate := nofun, leader := nofun }

theorem NodeOk.follow (ok : NodeOk h n x) (leader : h.leader x.term ≠ none) :
    NodeOk h n { x with role := .follower } :=
  { ok with
    asked := fun t i l m => ⟨(ok.asked t i l m).1, nofun⟩
    won := fun t m => ⟨(ok.won t m).1, nofun⟩
    follower := fun _ => leader, candidate := nofun, leader := nofun }

theorem NodeOk.raiseTerm {term vote} (ok : NodeOk h n x) (lt : x.term < term)
    (own : ∀ k, vote = some k → n = k) :
    NodeOk h n { x with term, vote, role := .waiting, verified := 0 } :=
  { ok.stepDown with
    memory := ⟨ok.memory.valid, Nat.le_trans ok.memory.older (Nat.le_of_lt lt),
      fun p a kept => ok.memory.keeps p a (kept.shorten (Nat.succ_le_succ (Nat.le_of_lt lt))),
      fun k eq ne => absurd (own k eq) ne⟩
    order := ⟨ok.order.1, .inl (Nat.lt_of_le_of_lt ok.terms.2 lt)⟩
    asked := fun t i l m => ⟨(ok.asked t i l m).1, nofun⟩
    won := fun t m => ⟨(ok.won t m).1, nofun⟩
    verified := ⟨[], List.nil_suffix, rfl, List.nil_suffix⟩
    follower := nofun, candidate := nofun, leader := nofun }

/-- A node's own log is as up to date as what it has acknowledged. -/
theorem NodeOk.backs {i last} (ok : NodeOk h n x) (newer : UpToDate i last x.log) :
    Backs h n x.term (x.term + 1) i last := fun p a _ kept => by
  have part := (ok.memory.keeps p a kept).1
  have := ok.memory.valid.older part
  have := part.length_le
  omega

variable (s : Sound h) (ok : NodeOk h n x)
include s ok

theorem campaign_ok : Preserves h n (step h.sent n x .campaign) := by
  have terms := ok.terms
  have silent m (body : Body) (sent : ⟨m, x.term + 1, body⟩ ∈ h.sent) : body ≠ .vote n := by
    rintro rfl
    by_cases me : m = n
    · have := ok.current _ _ (me ▸ sent); omega
    · have ⟨_, _, asked, _⟩ := s.means _ sent me
      have := (ok.asked _ _ _ asked).1; dsimp only at this; omega
  have raised := ok.raiseTerm (vote := some n) (Nat.lt_succ_self _) fun _ => Option.some.inj
  refine .quiet s { raised with
    asked := fun t i l m =>
      have := (ok.asked t i l m).1; ⟨this, fun _ eq => by dsimp only at eq; omega⟩
    won := fun t m => have := (ok.won t m).1; ⟨this, fun _ eq => by dsimp only at eq; omega⟩
    follower := nofun, leader := nofun
    candidate := fun _ => ⟨Nat.lt_succ_of_le ok.memory.older, ?_⟩ }
  obtain ⟨_, empty | ⟨q, hq, _, part⟩⟩ := ok.commit.2
  · exact .inl (.inl empty)
  by_cases old : lastTerm q ≤ x.term + 1
  · exact .inl (.inr ⟨q, hq, old, part⟩)
  · exact .inr (s.fence silent (Nat.lt_of_not_le old) (s.ownLeader hq))

theorem vote_ok {c i last} (r : (step h.sent n x (.vote c i last)).Allowed) :
    Preserves h n (step h.sent n x (.vote c i last)) := by
  open_rules r
  obtain ⟨asked, free, newer⟩ := r
  exact .quiet s { ok with
    memory := { ok.memory with
      promise := fun k eq _ => Option.some.inj eq ▸ ⟨i, last, asked, ok.backs newer⟩ }
    order := ⟨ok.order.1,
      ok.order.2.imp_right (.imp_right fun o => .inl (o.elim id (·.trans free)))⟩ }

theorem win_ok {voters} (r : (step h.sent n x (.win voters)).Allowed) :
    Preserves h n (step h.sent n x (.win voters)) := by
  open_rules r
  obtain ⟨role, stored, votes, quorum⟩ := r
  have valid := ok.memory.valid
  obtain ⟨older, chosen⟩ := ok.candidate role
  have e : Elects h x.term (x.term + 1) n x.log voters := by
    refine ⟨valid, older, quorum, fun m mem => ⟨votes m mem, ?_⟩⟩
    by_cases me : m = n
    · exact me ▸ ok.backs (.inr ⟨rfl, Nat.le_refl _⟩)
    · obtain ⟨i, last, asked, backs⟩ := s.means _ (votes m mem) me
      obtain ⟨rfl, rfl⟩ := (ok.asked _ _ _ asked).2 role rfl
      exact backs
  have first : h.leader x.term = none := Option.eq_none_iff_forall_ne_some.mpr fun d leader =>
    (ok.won _ (s.only_winner e (Nat.le_succ _) leader ▸ leader)).2 role rfl
  have unused p (hp : h.committed p) : lastTerm p ≠ x.term := fun eq => s.ownLeader hp (eq ▸ first)
  have chosen : Chosen h x.term x.committed := chosen.resolve_right fun fenced =>
    have ⟨m, mem, _, silent⟩ := s.fenced_quorum fenced valid (Nat.le_of_lt older)
      (fun p hp le => s.elected_has e (Nat.le_succ _) hp (Nat.lt_of_le_of_ne le (unused p hp)))
      quorum
    silent _ (votes m mem) rfl
  have e : Elects h x.term x.term n x.log voters :=
    { e with votes := fun m mem => (e.votes m mem).imp_right fun backs p a lt kept =>
        backs p a lt fun t a b leader =>
          kept t a (Nat.lt_of_le_of_ne (Nat.le_of_lt_succ b) fun eq => leader (eq ▸ first)) leader }
  let g : History :=
    { h with leader := put h.leader x.term (some n), log := put h.log x.term x.log }
  have other {t} (ne : t ≠ x.term) : g.leader t = h.leader t ∧ g.log t = h.log t := by
    simp [g, put, ne]
  have ⟨won, own⟩ : g.leader x.term = some n ∧ g.log x.term = x.log := by simp [g, put]
  have led {t} (leader : h.leader t ≠ none) := other (t := t) fun eq => leader (eq ▸ first)
  have new {t m} (leader : g.leader t = some m) : h.leader t = some m ∨ (t = x.term ∧ m = n) := by
    by_cases eq : t = x.term
    · exact .inr ⟨eq, Option.some.inj (leader.symm.trans (eq ▸ won))⟩
    · exact .inl ((other eq).1 ▸ leader)
  have le : Grows h g :=
    { leader := fun t m leader => (led (by simp [leader])).1.trans leader
      log := fun t => by
        by_cases eq : t = x.term
        · rw [eq, s.noLeader _ first]; exact List.nil_suffix
        · rw [(other eq).2]; exact List.suffix_refl _
      kept := fun p _ kept t a b leader => (led leader).2 ▸ kept t a b ((led leader).1 ▸ leader) }
  have mine := ok.stepDown.grow le (fun _ => .inl) ok.voted ok.stepDown.asked
    (fun t leader => ⟨(new leader).elim (fun old => (ok.won t old).1) (by dsimp only; omega), nofun⟩)
    nofun
  refine ⟨g, rfl, le,
    s.grow le (logs := fun t => ?_) (won := fun t m leader => ?_) (oneVote := s.oneVote),
    { mine with
      asked := fun t i l m => ⟨(mine.asked t i l m).1, nofun⟩
      won := fun t m => ⟨(mine.won t m).1, nofun⟩
      follower := nofun, candidate := nofun
      leader := fun _ => ⟨won, own, chosen,
        fun (eq : lastTerm (upTo x.log x.commit) = x.term) =>
          absurd (valid.older (upTo_prefix _ x.commit)) (by omega),
        fun p hp eq => absurd eq (unused p hp)⟩ },
    fun m ne => { won := fun t leader => (new leader).resolve_right (ne ·.2)
                  log := fun t leader => (led (by simp [leader])).2 }⟩
  · by_cases eq : t = x.term
    · rw [eq, own, won]; exact .inr ⟨nofun, valid.mono le.log, Nat.le_of_lt older, s.guarded valid⟩
    · exact .inl (other eq).2
  · refine (new leader).imp_right ?_
    rintro ⟨rfl, rfl⟩
    exact ⟨x.log, voters, own ▸ List.suffix_refl _, e⟩

end Raft
