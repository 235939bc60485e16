import Raft.Logs

/-!
# The history of a run, and why it is safe

The invariant says that a run has a `History` that is `Sound`. Soundness records only local facts:
who voted for whom, and what a voter knew. That the quorums of different terms meet, in spite of
membership changes, is derived here by induction over the terms, without a look at any step.
-/
namespace Raft

structure History where
  sent : List Message := []
  leader : Nat → Option NodeId := fun _ => none
  /-- All that the leader of a term has ever had in its log. -/
  log : Nat → Log := fun _ => []
  /-- The node has acknowledged this log in the term of its last entry. -/
  acked : NodeId → Log → Prop := fun _ _ => False
  /-- The leader that wrote the last entry of this log has set its commit index to it. -/
  committed : Log → Prop := fun _ => False

variable (h : History)

/-- Every leader after the term of `p` and before the term `bound` has `p`. -/
def Kept (p : Log) (bound : Nat) : Prop :=
  ∀ t, lastTerm p < t → t < bound → h.leader t ≠ none → p <:+ h.log t

/-- A log that ends at `index` and `last` is as up to date as all that `n` acknowledged before
`term`, except for what some leader has since dropped. -/
def Backs (n : NodeId) (term bound index last : Nat) : Prop :=
  ∀ p, h.acked n p → lastTerm p < term → Kept h p bound → UpToDate index last p

/-- What the vote of `n` for another node means. -/
def Promise (n : NodeId) (term : Nat) (candidate : NodeId) : Prop :=
  ∃ index last, ⟨candidate, term, .requestVote index last⟩ ∈ h.sent ∧
    Backs h n term (term + 1) index last

/-- `p` was committed in `term` or earlier. -/
def Chosen (term : Nat) (p : Log) : Prop :=
  p = [] ∨ ∃ q, h.committed q ∧ lastTerm q ≤ term ∧ p <:+ q

/-- What a message means. -/
def Means (n : NodeId) (t : Nat) : Body → Prop
  | .vote c => n ≠ c → Promise h n t c
  | .heartbeat _ => h.leader t ≠ none
  | .echo r => ∃ leader, ⟨leader, t, .heartbeat r⟩ ∈ h.sent
  | .append index term entries commit => ∃ p c, entries ++ p <:+ h.log t ∧ p.length = index ∧
      lastTerm p = term ∧ c <:+ h.log t ∧ commit ≤ c.length ∧ Chosen h t c
  | .snapshot p => Chosen h t p
  | .ack index => ∃ q, q <:+ h.log t ∧ q.length = index ∧
      ∀ p, p <:+ q → p ≠ [] → lastTerm p = t → h.acked n p
  | .requestVote .. | .readIndex .. => True

variable [Bootstrap]

/-- `voters` elect `c`, whose log is `l`. -/
structure Elects (term bound : Nat) (c : NodeId) (l : Log) (voters : List NodeId) : Prop where
  valid : Valid h.log l
  older : lastTerm l < term
  quorum : (config l).quorum voters
  votes : ∀ n ∈ voters, ⟨n, term, .vote c⟩ ∈ h.sent ∧ Backs h n term bound l.length (lastTerm l)

/-- A leader whose log was `l` committed `p`. The configuration of `l` may be later than `p`. -/
def Counted (p : Log) : Prop :=
  p ≠ [] ∧ ∃ l nodes, p <:+ l ∧ l <:+ h.log (lastTerm p) ∧ (config l).quorum nodes ∧
    (∀ n ∈ nodes, h.acked n p) ∧ Guarded (fun c => h.committed c ∧ c.length < p.length) l

structure Sound : Prop where
  logs : ∀ t, Valid h.log (h.log t) ∧ lastTerm (h.log t) ≤ t ∧ Guarded h.committed (h.log t)
  noLeader : ∀ t, h.leader t = none → h.log t = []
  won : ∀ t c, h.leader t = some c → ∃ l voters, l <:+ h.log t ∧ Elects h t t c l voters
  oneVote : ∀ n t c d, ⟨n, t, .vote c⟩ ∈ h.sent → ⟨n, t, .vote d⟩ ∈ h.sent → c = d
  acked : ∀ n p, h.acked n p → p <:+ h.log (lastTerm p)
  committed : ∀ p, h.committed p → Counted h p
  means : ∀ m ∈ h.sent, Means h m.sender m.term m.body

/-- A leader of a later term was elected by nodes that have sent nothing in `term` for which `Says`
holds. They never will, because they have left that term for good. -/
def Fenced (term : Nat) (Says : Body → Prop) : Prop :=
  ∃ later c l voters, term < later ∧ lastTerm l ≤ term ∧ Elects h later later c l voters ∧
    ∀ n ∈ voters, ∀ body, ⟨n, term, body⟩ ∈ h.sent → ¬Says body

variable {h} {p q l : Log} {t u bound : Nat} {c : NodeId} {voters : List NodeId}

namespace Sound
variable (s : Sound h)
include s

theorem valid (hp : p <:+ h.log t) : Valid h.log p := (s.logs t).1.part hp

theorem older (hp : p <:+ h.log t) : lastTerm p ≤ t :=
  Nat.le_trans ((s.logs t).1.older hp) (s.logs t).2.1

theorem guarded (v : Valid h.log l) : Guarded h.committed l := (s.logs _).2.2.part v.ofLeader

theorem hasLeader (hp : p <:+ h.log t) (ne : p ≠ []) : h.leader t ≠ none := fun none =>
  ne (List.suffix_nil.mp (s.noLeader t none ▸ hp))

theorem ownLog (hp : h.committed p) : p <:+ h.log (lastTerm p) :=
  have ⟨_, _, _, a, b, _⟩ := s.committed p hp
  a.trans b

theorem ownLeader (hp : h.committed p) : h.leader (lastTerm p) ≠ none :=
  s.hasLeader (s.ownLog hp) (s.committed p hp).1

/-- §3.6.1: an up-to-date log has what the leaders before it have kept. -/
theorem upToDate_has (v : Valid h.log l) (hp : p <:+ h.log (lastTerm p)) (kept : Kept h p bound)
    (lt : lastTerm l < bound) (newer : UpToDate l.length (lastTerm l) p) : p <:+ l := by
  rcases newer with later | ⟨same, longer⟩
  · have leader := s.hasLeader v.ofLeader (by rintro rfl; exact Nat.not_lt_zero _ later)
    exact (s.logs _).1.byTerm (kept _ later lt leader) v.ofLeader later
  · exact shorter (same ▸ hp) v.ofLeader longer

/-- The heart of the proof. Take the shortest committed log that a winner lacks. The winner has all
that was committed before, so its quorum meets the one that committed this log. -/
theorem winner_has (e : Elects h u bound c l voters) (le : u ≤ bound)
    (kept : ∀ p, h.committed p → Kept h p bound) :
    ∀ p, h.committed p → lastTerm p < u → p <:+ l := by
  intro p
  induction hn : p.length using Nat.strongRecOn generalizing p with | _ n ih
  intro hp earlier
  have has := s.upToDate_has e.valid (s.ownLog hp) (kept p hp) (Nat.lt_of_lt_of_le e.older le)
  refine Classical.byContradiction fun lacks => ?_
  have behind : lastTerm l ≤ lastTerm p := Nat.le_of_not_lt fun lt => lacks (has (.inl lt))
  obtain ⟨_, k, nodes, pk, own, quorum, acked, guarded⟩ := s.committed p hp
  have theirs : Guarded (· <:+ l) k := guarded.mono fun c ck ⟨hc, short⟩ =>
    ih _ (hn ▸ short) c rfl hc (Nat.lt_of_le_of_lt (s.older (ck.trans own)) earlier)
  have mine : Guarded (· <:+ k) l := (s.guarded e.valid).mono fun c cl hc => by
    have : c <:+ h.log (lastTerm p) := by
      rcases Nat.lt_or_eq_of_le (Nat.le_trans (e.valid.older cl) behind) with lt | eq
      · exact kept c hc _ lt (by omega) (s.ownLeader hp)
      · exact eq ▸ s.ownLog hc
    exact ((comparable this (s.ownLog hp)).resolve_right fun pc => lacks (pc.trans cl)).trans pk
  obtain ⟨n, voter, holder⟩ :=
    overlap_of_guarded e.valid (s.valid own) mine theirs _ _ e.quorum quorum
  exact lacks (has ((e.votes n voter).2 p (acked n holder) earlier (kept p hp)))

/-- Leader completeness. -/
theorem kept : ∀ bound p, h.committed p → Kept h p bound
  | 0, _, _ => fun _ _ lt => absurd lt (Nat.not_lt_zero _)
  | bound + 1, p, hp => fun t later lt leader => by
    obtain ⟨c, hc⟩ := Option.ne_none_iff_exists'.mp leader
    obtain ⟨l, voters, own, e⟩ := s.won t c hc
    refine (s.winner_has e (Nat.le_refl _) (fun q hq u a b => ?_) p hp later).trans own
    exact kept bound q hq u a (by omega)

theorem elected_has (e : Elects h u bound c l voters) (le : u ≤ bound) (hp : h.committed p)
    (earlier : lastTerm p < u) : p <:+ l := s.winner_has e le (s.kept bound) p hp earlier

theorem leader_has (hp : h.committed p) (le : lastTerm p ≤ t) (leader : h.leader t ≠ none) :
    p <:+ h.log t := by
  rcases Nat.lt_or_eq_of_le le with lt | eq
  · exact s.kept (t + 1) p hp t lt (Nat.lt_succ_self _) leader
  · exact eq ▸ s.ownLog hp

/-- Two logs that both have all commits before a term, and nothing of it, have quorums that meet. -/
theorem overlap {a b : Log} (va : Valid h.log a) (vb : Valid h.log b) (oa : lastTerm a < u)
    (ob : lastTerm b < u) (has : ∀ p, h.committed p → lastTerm p < u → p <:+ a ∧ p <:+ b) :
    Overlap (config a) (config b) :=
  overlap_of_guarded va vb
    ((s.guarded va).mono fun p part hp => (has p hp (Nat.lt_of_le_of_lt (va.older part) oa)).2)
    ((s.guarded vb).mono fun p part hp => (has p hp (Nat.lt_of_le_of_lt (vb.older part) ob)).1)

/-- Election safety. -/
theorem only_winner {d} (e : Elects h u bound c l voters) (le : u ≤ bound)
    (leader : h.leader u = some d) : c = d := by
  obtain ⟨k, others, _, f⟩ := s.won u d leader
  obtain ⟨n, a, b⟩ := s.overlap e.valid f.valid e.older f.older
    (fun p hp lt => ⟨s.elected_has e le hp lt, s.elected_has f (Nat.le_refl _) hp lt⟩)
    _ _ e.quorum f.quorum
  exact s.oneVote n u c d (e.votes n a).1 (f.votes n b).1

theorem chosen_in_leader (hp : Chosen h t p) (le : t ≤ u) (leader : h.leader u ≠ none) :
    p <:+ h.log u := by
  rcases hp with rfl | ⟨q, hq, older, pq⟩
  · exact List.nil_suffix
  · exact pq.trans (s.leader_has hq (Nat.le_trans older le) leader)

theorem chosen_valid (hp : Chosen h t p) : Valid h.log p ∧ lastTerm p ≤ t := by
  rcases hp with rfl | ⟨q, hq, older, pq⟩
  · exact ⟨trivial, Nat.zero_le _⟩
  · have := pq.trans (s.ownLog hq)
    exact ⟨s.valid this, Nat.le_trans (s.older this) older⟩

/-- State machine safety. -/
theorem chosen_comparable (hp : Chosen h t p) (hq : Chosen h u q) : p <:+ q ∨ q <:+ p := by
  rcases hp with rfl | ⟨a, ha, _, pa⟩
  · exact .inl List.nil_suffix
  rcases hq with rfl | ⟨b, hb, _, qb⟩
  · exact .inr List.nil_suffix
  rcases Nat.le_total (lastTerm a) (lastTerm b) with le | le
  · exact comparable (pa.trans (s.leader_has ha le (s.ownLeader hb))) (qb.trans (s.ownLog hb))
  · exact comparable (pa.trans (s.ownLog ha)) (qb.trans (s.leader_has hb le (s.ownLeader ha)))

/-- The first leader after a term fences it. -/
theorem fence {Says} (silent : ∀ n body, ⟨n, t, body⟩ ∈ h.sent → ¬Says body) (later : t < u)
    (leader : h.leader u ≠ none) : Fenced h t Says := by
  induction u using Nat.strongRecOn with | _ u ih
  obtain ⟨c, hc⟩ := Option.ne_none_iff_exists'.mp leader
  obtain ⟨l, voters, _, e⟩ := s.won u c hc
  by_cases first : lastTerm l ≤ t
  · exact ⟨u, c, l, voters, later, first, e, fun n _ => silent n⟩
  · exact ih _ e.older (by omega)
      (s.hasLeader e.valid.ofLeader (by rintro rfl; exact first (Nat.zero_le _)))

/-- Every quorum of a fenced term has a member that has left it. -/
theorem fenced_quorum {Says} (f : Fenced h t Says) (v : Valid h.log l) (old : lastTerm l ≤ t)
    (has : ∀ p, h.committed p → lastTerm p ≤ t → p <:+ l) (quorum : (config l).quorum voters) :
    ∃ n ∈ voters, (∃ u c, t < u ∧ ⟨n, u, .vote c⟩ ∈ h.sent) ∧
      ∀ body, ⟨n, t, body⟩ ∈ h.sent → ¬Says body := by
  obtain ⟨u, c, k, others, later, first, e, silent⟩ := f
  obtain ⟨n, a, b⟩ := s.overlap (u := t + 1) v e.valid (by omega) (by omega)
    (fun p hp lt => ⟨has p hp (by omega), s.elected_has e (Nat.le_refl _) hp (by omega)⟩)
    _ _ quorum e.quorum
  exact ⟨n, a, ⟨u, c, later, (e.votes n b).1⟩, silent n b⟩

end Sound
end Raft
