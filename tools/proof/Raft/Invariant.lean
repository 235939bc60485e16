import Raft.History

/-! What is true of each node, how a history may grow, and that growth keeps what was true. -/
namespace Raft

/-- A term and vote that `later` has kept or moved on from. -/
abbrev Precedes (term : Nat) (vote : Option NodeId) (later : Store) : Prop :=
  term < later.term ∨ (term = later.term ∧ (vote = none ∨ vote = later.vote))

/-- What is true of each of a node's three copies: in memory, in the latest write, and on disk. -/
structure StoreOk (h : History) (n : NodeId) (c : Store) (safe : Nat) : Prop where
  valid : Valid h.log c.log
  older : lastTerm c.log ≤ c.term
  /-- An acknowledged log stays within the first `safe` entries, unless a leader has dropped it. -/
  keeps : ∀ p, h.acked n p → Kept h p (c.term + 1) → p <:+ c.log ∧ p.length ≤ safe
  promise : ∀ k, c.vote = some k → n ≠ k → Promise h n c.term k

/-- The node has cast no vote after this term. -/
def Current (h : History) (n : NodeId) (term : Nat) : Prop :=
  ∀ t c, ⟨n, t, .vote c⟩ ∈ h.sent → t ≤ term

structure Grows (h g : History) : Prop where
  sent : ∀ m ∈ h.sent, m ∈ g.sent := by exact fun _ h => h
  leader : ∀ t n, h.leader t = some n → g.leader t = some n := by exact fun _ _ h => h
  log : ∀ t, h.log t <:+ g.log t := by exact fun _ => List.suffix_refl _
  acked : ∀ n p, h.acked n p → g.acked n p := by exact fun _ _ h => h
  committed : ∀ p, h.committed p → g.committed p := by exact fun _ h => h
  kept : ∀ p bound, Kept g p bound → Kept h p bound := by exact fun _ _ h => h
  newSent : ∀ m ∈ g.sent, m ∈ h.sent ∨ Current h m.sender m.term := by exact fun _ h => .inl h
  newAcked : ∀ n p, g.acked n p → h.acked n p ∨ Current h n (lastTerm p) := by
    exact fun _ _ h => .inl h

/-- The growth from `h` to `g` binds the node `n` to nothing new. -/
structure Spares (h g : History) (n : NodeId) : Prop where
  acked : ∀ p, g.acked n p → h.acked n p := by exact fun _ h => h
  voted : ∀ t c, ⟨n, t, .vote c⟩ ∈ g.sent → ⟨n, t, .vote c⟩ ∈ h.sent := by exact fun _ _ h => h
  asked : ∀ t i l, ⟨n, t, .requestVote i l⟩ ∈ g.sent → ⟨n, t, .requestVote i l⟩ ∈ h.sent := by
    exact fun _ _ _ h => h
  won : ∀ t, g.leader t = some n → h.leader t = some n := by exact fun _ h => h
  log : ∀ t, h.leader t = some n → g.log t = h.log t := by exact fun _ _ => rfl
  committed : ∀ p, h.leader (lastTerm p) = some n → g.committed p → h.committed p := by
    exact fun _ _ h => h

variable {h g k : History} {n c : NodeId} {x : Node} {t u bound i last : Nat} {p l : Log}

theorem Grows.trans (a : Grows h g) (b : Grows g k) : Grows h k :=
  have earlier {n t} (c : Current g n t) : Current h n t := fun t v m => c t v (a.sent _ m)
  { sent := fun m h => b.sent m (a.sent m h)
    leader := fun t n h => b.leader t n (a.leader t n h)
    log := fun t => (a.log t).trans (b.log t)
    acked := fun n p h => b.acked n p (a.acked n p h)
    committed := fun p h => b.committed p (a.committed p h)
    kept := fun p t h => a.kept p t (b.kept p t h)
    newSent := fun m h => (b.newSent m h).elim (a.newSent m) (.inr ∘ earlier)
    newAcked := fun n p h => (b.newAcked n p h).elim (a.newAcked n p) (.inr ∘ earlier) }

theorem Grows.hasLeader (le : Grows h g) (has : h.leader t ≠ none) : g.leader t ≠ none := by
  obtain ⟨c, hc⟩ := Option.ne_none_iff_exists'.mp has
  simp [le.leader t c hc]

/-- After its vote, a node acknowledges nothing in an earlier term. -/
theorem Grows.afterVote (le : Grows h g) (vote : ⟨n, t, .vote c⟩ ∈ h.sent) (p) (a : g.acked n p)
    (lt : lastTerm p < t) : h.acked n p :=
  (le.newAcked n p a).resolve_right fun current => Nat.not_le_of_lt lt (current t c vote)

theorem Kept.shorten (kept : Kept h p bound) (le : u ≤ bound) : Kept h p u :=
  fun t a b => kept t a (Nat.lt_of_lt_of_le b le)

theorem Chosen.mono (le : Grows h g) (c : Chosen h t p) : Chosen g t p :=
  c.imp_right fun ⟨q, a, b⟩ => ⟨q, le.committed q a, b⟩

theorem Chosen.later (c : Chosen h t p) (le : t ≤ u) : Chosen h u p :=
  c.imp_right fun ⟨q, a, b, c⟩ => ⟨q, a, Nat.le_trans b le, c⟩

theorem Chosen.part (c : Chosen h t l) (part : p <:+ l) : Chosen h t p :=
  c.imp (fun (empty : l = []) => List.suffix_nil.mp (empty ▸ part))
    fun ⟨q, a, b, c⟩ => ⟨q, a, b, part.trans c⟩

theorem Backs.mono (le : Grows h g) (old : ∀ p, g.acked n p → lastTerm p < t → h.acked n p)
    (b : Backs h n t bound i last) : Backs g n t bound i last :=
  fun p a lt kept => b p (old p a lt) lt (le.kept _ _ kept)

theorem Promise.mono (le : Grows h g) (old : ∀ p, g.acked n p → lastTerm p < t → h.acked n p) :
    Promise h n t c → Promise g n t c
  | ⟨i, last, asked, b⟩ => ⟨i, last, le.sent _ asked, b.mono le old⟩

theorem Means.mono (le : Grows h g) : ∀ {body}, ⟨n, t, body⟩ ∈ h.sent →
    Means h n t body → Means g n t body
  | .vote _, vote, m => fun ne => (m ne).mono le (le.afterVote vote)
  | .heartbeat _, _, m => le.hasLeader m
  | .echo _, _, m => m.imp fun _ => le.sent _
  | .append .., _, ⟨p, c, a, b, d, e, f, chosen⟩ =>
    ⟨p, c, a.trans (le.log t), b, d, e.trans (le.log t), f, chosen.mono le⟩
  | .snapshot _, _, m => Chosen.mono le m
  | .ack _, _, ⟨q, a, b, all⟩ =>
    ⟨q, a.trans (le.log t), b, fun p a b c => le.acked _ _ (all p a b c)⟩
  | .requestVote .., _, _ | .readIndex .., _, _ => trivial

theorem StoreOk.mono {c safe} (ok : StoreOk h n c safe) (le : Grows h g)
    (new : ∀ p, g.acked n p → h.acked n p ∨ (c.term ≤ lastTerm p ∧ p <:+ c.log ∧ p.length ≤ safe)) :
    StoreOk g n c safe where
  valid := ok.valid.mono le.log
  older := ok.older
  keeps p a kept := (new p a).elim (ok.keeps p · (le.kept _ _ kept)) (·.2)
  promise k vote ne := (ok.promise k vote ne).mono le fun p a lt =>
    (new p a).resolve_right fun h => Nat.not_le_of_lt lt h.1

variable [Bootstrap]

theorem Elects.mono {voters} (le : Grows h g) (e : Elects h t bound c l voters) :
    Elects g t bound c l voters :=
  { e with
    valid := e.valid.mono le.log
    votes := fun n m =>
      have ⟨vote, backs⟩ := e.votes n m
      ⟨le.sent _ vote, backs.mono le (le.afterVote vote)⟩ }

theorem Counted.mono (le : Grows h g) : Counted h p → Counted g p
  | ⟨ne, l, nodes, part, own, quorum, acked, guarded⟩ =>
    ⟨ne, l, nodes, part, own.trans (le.log _), quorum, fun n m => le.acked _ _ (acked n m),
      guarded.mono fun c _ => And.imp_left (le.committed c)⟩

theorem Fenced.mono {Says} (le : Grows h g) : Fenced h t Says → Fenced g t Says
  | ⟨u, c, l, voters, later, first, e, silent⟩ =>
    ⟨u, c, l, voters, later, first, e.mono le, fun n m body sent => silent n m body <|
      (le.newSent _ sent).resolve_right fun now => Nat.not_le_of_lt later (now u c (e.votes n m).1)⟩

/-- A history stays sound if what is new in it is sound. -/
theorem Sound.grow (s : Sound h) (le : Grows h g)
    (logs : ∀ t, g.log t = h.log t ∨ g.leader t ≠ none ∧ Valid g.log (g.log t) ∧
      lastTerm (g.log t) ≤ t ∧ Guarded g.committed (g.log t) := by exact fun _ => .inl rfl)
    (won : ∀ t c, g.leader t = some c → h.leader t = some c ∨
      ∃ l voters, l <:+ g.log t ∧ Elects h t t c l voters := by exact fun _ _ h => .inl h)
    (acked : ∀ n p, g.acked n p → h.acked n p ∨ p <:+ h.log (lastTerm p) := by
      exact fun _ _ h => .inl h)
    (committed : ∀ p, g.committed p → h.committed p ∨ Counted h p := by exact fun _ h => .inl h)
    (means : ∀ m ∈ g.sent, m ∈ h.sent ∨ Means g m.sender m.term m.body := by
      exact fun _ h => .inl h)
    (oneVote : ∀ n t c d, ⟨n, t, .vote c⟩ ∈ g.sent → ⟨n, t, .vote d⟩ ∈ g.sent → c = d) :
    Sound g where
  logs t := (logs t).elim (fun same => same ▸
    have ⟨a, b, c⟩ := s.logs t
    ⟨a.mono le.log, b, c.mono fun p _ => le.committed p⟩) (·.2)
  noLeader t none := ((logs t).resolve_right (·.1 none)).trans <|
    s.noLeader t (Classical.byContradiction (le.hasLeader · none))
  won t c leader := by
    rcases won t c leader with old | ⟨l, voters, own, e⟩
    · have ⟨l, voters, own, e⟩ := s.won t c old
      exact ⟨l, voters, own.trans (le.log t), e.mono le⟩
    · exact ⟨l, voters, own, e.mono le⟩
  oneVote := oneVote
  acked n p a := ((acked n p a).elim (s.acked n p) id).trans (le.log _)
  committed p hp := ((committed p hp).elim (s.committed p) id).mono le
  means m sent := (means m sent).elim (fun old => (s.means m old).mono le old) id

structure LeaderOk (h : History) (n : NodeId) (term : Nat) (log : Log) (commit : Nat) : Prop where
  won : h.leader term = some n
  own : h.log term = log
  chosen : Chosen h term (upTo log commit)
  counted : lastTerm (upTo log commit) = term → h.committed (upTo log commit)
  latest : ∀ p, h.committed p → lastTerm p = term → p.length ≤ commit

structure NodeOk (h : History) (n : NodeId) (x : Node) : Prop where
  memory : StoreOk h n x.toStore x.durable
  write : StoreOk h n x.write x.writeAfter
  disk : StoreOk h n x.disk x.disk.log.length
  order : Precedes x.disk.term x.disk.vote x.write ∧ Precedes x.write.term x.write.vote x.toStore
  indexes : x.durable ≤ x.writeAfter ∧ x.durable ≤ x.pending ∧ x.pending ≤ x.log.length
  onDisk : ∀ p, p <:+ x.log → p.length ≤ x.durable → p <:+ x.disk.log
  inWrite : ∀ p, p <:+ x.log → p.length ≤ x.pending → p <:+ x.write.log
  acked : ∀ p, h.acked n p → lastTerm p ≤ x.disk.term
  voted : ∀ t c, ⟨n, t, .vote c⟩ ∈ h.sent → Precedes t (some c) x.disk
  asked : ∀ t i l, ⟨n, t, .requestVote i l⟩ ∈ h.sent →
    t ≤ x.disk.term ∧ (x.role = .candidate → x.term = t → i = x.log.length ∧ l = lastTerm x.log)
  won : ∀ t, h.leader t = some n → t ≤ x.disk.term ∧ (x.role = .candidate → x.term ≠ t)
  verified : ∃ p, p <:+ x.log ∧ p.length = x.verified ∧ p <:+ h.log x.term
  commit : x.commit ≤ x.log.length ∧ ∃ t, Chosen h t x.committed
  learned : ∃ t, Chosen h t x.learned
  follower : x.role = .follower → h.leader x.term ≠ none
  /-- After a crash, a node may know of a commit in a term that it has forgotten. It cannot win an
  election before that term. -/
  candidate : x.role = .candidate → lastTerm x.log < x.term ∧
    (Chosen h x.term x.committed ∨ Fenced h x.term (· = .vote n))
  leader : x.role = .leader → LeaderOk h n x.term x.log x.commit

theorem NodeOk.terms (ok : NodeOk h n x) : x.disk.term ≤ x.write.term ∧ x.write.term ≤ x.term := by
  have := ok.order; omega

theorem NodeOk.current (ok : NodeOk h n x) : Current h n x.term := fun t c vote => by
  have := ok.voted t c vote; have := ok.terms; omega

/-- A node stays in order if it honours what is new in the history. -/
theorem NodeOk.grow (ok : NodeOk h n x) (le : Grows h g)
    (acked : ∀ p, g.acked n p → h.acked n p ∨
      (x.disk.term = x.term ∧ lastTerm p = x.term ∧ p <:+ x.log ∧ p.length ≤ x.durable))
    (voted : ∀ t c, ⟨n, t, .vote c⟩ ∈ g.sent → Precedes t (some c) x.disk)
    (asked : ∀ t i l, ⟨n, t, .requestVote i l⟩ ∈ g.sent →
      t ≤ x.disk.term ∧ (x.role = .candidate → x.term = t → i = x.log.length ∧ l = lastTerm x.log))
    (won : ∀ t, g.leader t = some n → t ≤ x.disk.term ∧ (x.role = .candidate → x.term ≠ t))
    (leader : x.role = .leader → LeaderOk g n x.term x.log x.commit) : NodeOk g n x :=
  have := ok.terms
  have := ok.indexes
  { ok with
    voted, asked, won, leader
    memory := ok.memory.mono le fun p a => (acked p a).imp_right fun ⟨_, _, b⟩ => ⟨by omega, b⟩
    write := ok.write.mono le fun p a => (acked p a).imp_right fun ⟨_, _, b, _⟩ =>
      ⟨by omega, ok.inWrite p b (by omega), by omega⟩
    disk := ok.disk.mono le fun p a => (acked p a).imp_right fun ⟨_, _, b, c⟩ =>
      ⟨by omega, ok.onDisk p b c, (ok.onDisk p b c).length_le⟩
    acked := fun p a => (acked p a).elim (ok.acked p) (by omega)
    verified := ok.verified.imp fun _ ⟨a, b, c⟩ => ⟨a, b, c.trans (le.log _)⟩
    commit := ok.commit.imp_right (·.imp fun _ => .mono le)
    learned := ok.learned.imp fun _ => .mono le
    follower := fun role => le.hasLeader (ok.follower role)
    candidate := fun role => (ok.candidate role).imp_right (.imp (.mono le) (.mono le)) }

theorem NodeOk.spared (ok : NodeOk h n x) (le : Grows h g) (s : Spares h g n) : NodeOk g n x :=
  ok.grow le (fun p a => .inl (s.acked p a)) (fun t c m => ok.voted t c (s.voted t c m))
    (fun t i l m => ok.asked t i l (s.asked t i l m)) (fun t m => ok.won t (s.won t m)) fun role =>
    have l := ok.leader role
    ⟨le.leader _ _ l.won, (s.log _ l.won).trans l.own, l.chosen.mono le,
      fun own => le.committed _ (l.counted own),
      fun p hp own => l.latest p (s.committed p (own ▸ l.won) hp) own⟩

/-- The step `r` of the node `n` keeps the invariant. -/
def Preserves (h : History) (n : NodeId) (r : Step) : Prop :=
  ∃ g, g.sent = (State.apply ⟨[], h.sent⟩ n r).sent ∧ Grows h g ∧ Sound g ∧ NodeOk g n r.node ∧
    ∀ m, m ≠ n → Spares h g m

/-- A step that adds nothing to the history. -/
theorem Preserves.quiet {rules} (s : Sound h) (ok : NodeOk h n x) :
    Preserves h n ⟨rules, x, none⟩ :=
  ⟨h, rfl, {}, s, ok, fun _ _ => {}⟩

/-- All preconditions hold. -/
def Step.Allowed (r : Step) : Prop := ∀ rule ∈ r.rules, rule.2 = true

/-- Turns `Allowed` into a conjunction. -/
macro "open_rules " h:ident : tactic =>
  `(tactic| simp only [Step.Allowed, step, List.forall_mem_cons, List.not_mem_nil,
    false_imp_iff, implies_true, and_true, decide_eq_true_eq] at $h:ident)

end Raft
