import Raft.Steps

/-! A read that a leader accepts after a commit either covers it, or can never be confirmed. -/
namespace Raft

variable [Bootstrap] {h : History} {s t : State} {n : NodeId} {x : Node} {q : Log} {id : Nat}

/-- The message confirms the heartbeat `round`. -/
def Answers (round : Nat) (body : Body) : Prop := ∃ r, round ≤ r ∧ body = .echo r

/-- The read `id` does not miss the committed log `q`. -/
structure Covers (s : State) (h : History) (id : Nat) (q : Log) : Prop where
  committed : h.committed q
  pending : ∀ n, (s.node n).role = .leader → ∀ r ∈ (s.node n).reads, r.id = id →
    q.length ≤ r.index ∨ Fenced h (s.node n).term (Answers r.round)
  confirmed : ∀ n t index, ⟨n, t, .readIndex id index⟩ ∈ s.sent → q.length ≤ index

theorem accepted (s : Sound h) (ok : NodeOk h n x) (hq : h.committed q) {round}
    (r : (step h.sent n x (.read id round)).Allowed) :
    q.length ≤ x.commit ∨ Fenced h x.term (Answers round) := by
  open_rules r
  obtain ⟨role, own, unsent⟩ := r
  have l := ok.leader role
  rcases Nat.lt_trichotomy (lastTerm q) x.term with lt | eq | gt
  · have has := l.own ▸ s.leader_has hq (Nat.le_of_lt lt) (by simp [l.won])
    exact .inl (prefix_upTo.mp (ok.memory.valid.byTerm has (upTo_prefix _ x.commit) (own ▸ lt))).2
  · exact .inl (l.latest q hq eq)
  · refine .inr (s.fence ?_ gt (s.ownLeader hq))
    rintro m _ echo ⟨r, le, rfl⟩
    obtain ⟨_, heartbeat⟩ := s.means _ echo
    have : r < round := by simpa using List.all_eq_true.mp unsent _ heartbeat
    omega

theorem not_fenced (s : Sound h) (ok : NodeOk h n x) {read echoes}
    (r : (step h.sent n x (.confirm read echoes)).Allowed) :
    ¬Fenced h x.term (Answers read.round) := by
  open_rules r
  obtain ⟨role, _, sent, quorum⟩ := r
  have l := ok.leader role
  intro fenced
  obtain ⟨m, mem, ⟨u, c, later, vote⟩, silent⟩ :=
    s.fenced_quorum fenced ok.memory.valid ok.memory.older
    (fun p hp le => l.own ▸ s.leader_has hp le (by simp [l.won])) quorum
  rcases List.mem_cons.mp mem with rfl | mem
  · exact Nat.not_le_of_lt later (ok.current u c vote)
  · obtain ⟨a, listed, rfl⟩ := List.mem_map.mp mem
    exact silent _ (sent a listed).2 ⟨_, (sent a listed).1, rfl⟩

/-- Only `read` adds a pending read. -/
theorem pending_step {sent a r} (role : (step sent n x a).node.role = .leader)
    (mem : r ∈ (step sent n x a).node.reads) : (step sent n x a).node.term = x.term ∧
      ((x.role = .leader ∧ r ∈ x.reads) ∨ (a = .read r.id r.round ∧ r.index = x.commit)) := by
  cases a with
  | read =>
    exact ⟨rfl, (List.mem_cons.mp mem).symm.imp (⟨role, ·⟩) (by rintro rfl; exact ⟨rfl, rfl⟩)⟩
  | confirm => exact ⟨rfl, .inl ⟨role, List.mem_of_mem_erase mem⟩⟩
  | win => cases mem
  | raiseTerm | stepDown | campaign | follow | restart => cases role
  | append | install => simp only [step, Node.replace] at role mem ⊢; grind
  | _ => exact ⟨rfl, .inl ⟨role, mem⟩⟩

/-- Only `confirm` sends a read index. -/
theorem confirmed_step {sent a index}
    (sends : (step sent n x a).send = some (.readIndex id index)) :
    ∃ round echoes, a = .confirm ⟨id, round, index⟩ echoes := by
  cases a <;> cases sends
  exact ⟨_, _, rfl⟩

theorem Covers.step {g a} (c : Covers s h id q) (i : Invariant s h) (le : Grows h g)
    (allowed : (s.step n a).broken = []) : Covers (s.apply n (s.step n a)) g id q := by
  have allowed : (Raft.step h.sent n (s.node n) a).Allowed := i.sent ▸ Step.allowed allowed
  refine ⟨le.committed q c.committed, fun m role r mem same => .imp_right (.mono le) ?_,
    fun m t index sent => ?_⟩
  · rw [State.node_apply] at role mem ⊢
    by_cases me : m = n
    · rw [if_pos me] at role mem ⊢
      obtain ⟨term, ⟨role, mem⟩ | ⟨rfl, index⟩⟩ := pending_step role mem
      · exact term ▸ c.pending n role r mem same
      · exact index ▸ accepted i.sound (i.node n) c.committed allowed
    · rw [if_neg me] at role mem ⊢
      exact c.pending m role r mem same
  · simp only [State.apply] at sent
    split at sent
    next sends =>
      rcases List.mem_cons.mp sent with new | old
      · cases new
        obtain ⟨round, echoes, rfl⟩ := confirmed_step sends
        have free := not_fenced i.sound (i.node n) allowed
        open_rules allowed
        exact (c.pending n allowed.1 _ allowed.2.1 rfl).resolve_right free
      · exact c.confirmed m t index old
    · exact c.confirmed m t index sent

theorem Covers.leads (c : Covers s h id q) (i : Invariant s h) (path : Leads s t) :
    ∃ g, Invariant t g ∧ Covers t g id q := by
  induction path with
  | refl => exact ⟨h, i, c⟩
  | step _ _ _ allowed ih =>
    obtain ⟨_, j, c⟩ := ih
    obtain ⟨g, k, le⟩ := j.step allowed
    exact ⟨g, k, c.step j le allowed⟩

end Raft
