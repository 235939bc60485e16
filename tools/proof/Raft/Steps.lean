import Raft.Following
import Raft.Leading
import Raft.Sending
import Raft.Storage

/-! Every reachable state has the invariant. -/
namespace Raft

theorem State.node_apply (s : State) (n m r) :
    (s.apply n r).node m = if m = n then r.node else s.node m := by
  simp only [State.node, State.apply]
  split
  · simp [*]
  · congr 1
    induction s.nodes <;> grind [List.lookup]

theorem Step.allowed {r : Step} (none : r.broken = []) : r.Allowed := by
  simpa [Step.broken, Step.Allowed] using none

variable [Bootstrap] {h : History} {s t : State} {n : NodeId} {x : Node}

theorem step_ok (s : Sound h) (ok : NodeOk h n x) (a : Action) (r : (step h.sent n x a).Allowed) :
    Preserves h n (step h.sent n x a) := by
  cases a with
  | raiseTerm => open_rules r; exact .quiet s (ok.raiseTerm r nofun)
  | stepDown => exact .quiet s ok.stepDown
  | campaign => exact campaign_ok s ok
  | requestVote => open_rules r; exact .send s ok ⟨r.2, rfl, rfl⟩
  | vote => exact vote_ok s ok r
  | sendVote => open_rules r; exact .send s ok r
  | win => exact win_ok s ok r
  | propose => exact propose_ok s ok r
  | sendHeartbeat =>
    open_rules r; exact .send s ok (Option.ne_none_iff_exists'.mpr ⟨n, (ok.leader r).won⟩)
  | follow => open_rules r; exact .quiet s (ok.follow (s.means _ r))
  | sendAppend => exact sendAppend_ok s ok r
  | append => exact append_ok s ok r
  | ack => exact ack_ok s ok r
  | commit => exact commit_ok s ok r
  | sendSnapshot => exact sendSnapshot_ok s ok r
  | install => exact install_ok s ok r
  | write => exact .quiet s (write_ok ok)
  | tear => open_rules r; exact .quiet s (tear_ok ok r)
  | sync => exact .quiet s (sync_ok ok)
  | restart => exact .quiet s (restart_ok ok r)
  | read => exact .quiet s { ok with }
  | echo => open_rules r; exact .send s ok ⟨_, r⟩
  | confirm => exact .send s { ok with } trivial

structure Invariant (s : State) (h : History) : Prop where
  sent : h.sent = s.sent
  sound : Sound h
  node : ∀ n, NodeOk h n (s.node n)

theorem Invariant.initial : Invariant {} {} where
  sent := rfl
  sound :=
    ⟨fun _ => ⟨trivial, Nat.zero_le _, trivial⟩, fun _ _ => rfl, nofun, nofun, nofun, nofun, nofun⟩
  node n :=
    have empty : StoreOk {} n {} 0 := ⟨trivial, Nat.le_refl _, nofun, nofun⟩
    show NodeOk {} n {} from
    { memory := empty, write := empty, disk := empty
      order := ⟨.refl _, .refl _⟩
      indexes := by decide
      onDisk := fun _ part _ => part
      inWrite := fun _ part _ => part
      verified := ⟨[], List.nil_suffix, rfl, List.nil_suffix⟩
      commit := ⟨Nat.le_refl _, 0, .inl rfl⟩
      learned := ⟨0, .inl rfl⟩
      acked := nofun, voted := nofun, asked := nofun, won := nofun
      follower := nofun, candidate := nofun, leader := nofun }

theorem Invariant.step {a} (i : Invariant s h) (allowed : (s.step n a).broken = []) :
    ∃ g, Invariant (s.apply n (s.step n a)) g ∧ Grows h g := by
  have := step_ok i.sound (i.node n) a (i.sent ▸ Step.allowed allowed)
  obtain ⟨g, sent, le, sound, mine, others⟩ := this
  rw [i.sent] at sent mine
  refine ⟨g, ⟨sent, sound, fun m => ?_⟩, le⟩
  rw [State.node_apply]; split
  next me => exact me ▸ mine
  next ne => exact (i.node m).spared le (others m ne)

theorem Invariant.leads (i : Invariant s h) (path : Leads s t) :
    ∃ g, Invariant t g ∧ Grows h g := by
  induction path with
  | refl => exact ⟨h, i, {}⟩
  | step _ _ _ allowed ih =>
    obtain ⟨_, j, first⟩ := ih
    obtain ⟨g, k, second⟩ := j.step allowed
    exact ⟨g, k, first.trans second⟩

/-- The histories of two states of one run. -/
theorem histories (reachable : Reachable s) (path : Leads s t) :
    ∃ h g, Invariant s h ∧ Invariant t g ∧ Grows h g :=
  have ⟨h, i, _⟩ := Invariant.initial.leads reachable
  have ⟨g, j, le⟩ := i.leads path
  ⟨h, g, i, j, le⟩

end Raft
