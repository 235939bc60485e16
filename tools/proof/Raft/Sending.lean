import Raft.Invariant

/-! The steps that send a message keep the invariant. -/
namespace Raft

def History.send (h : History) (n t : Nat) (body : Body) : History :=
  { h with
    sent := ⟨n, t, body⟩ :: h.sent
    acked := fun m p => h.acked m p ∨
      ∃ i, body = .ack i ∧ m = n ∧ p <:+ h.log t ∧ p.length ≤ i ∧ lastTerm p = t }

variable [Bootstrap] {h : History} {n : NodeId} {x : Node}

/-- What a node must have before it sends a message. -/
def MaySend (h : History) (n : NodeId) (x : Node) : Body → Prop
  | .vote c => x.disk.term = x.term ∧ x.disk.vote = some c
  | .requestVote i l => x.disk.term = x.term ∧ i = x.log.length ∧ l = lastTerm x.log
  | .ack i => x.disk.term = x.term ∧ i ≤ x.durable ∧ upTo x.log i <:+ h.log x.term
  | body => Means h n x.term body

theorem Preserves.send {rules body} (s : Sound h) (ok : NodeOk h n x) (may : MaySend h n x body) :
    Preserves h n ⟨rules, x, some body⟩ := by
  have le : Grows h (h.send n x.term body) :=
    { sent := fun _ => .tail _
      acked := fun _ _ => .inl
      newSent := List.forall_mem_cons.mpr ⟨.inr ok.current, fun _ => .inl⟩
      newAcked := fun m p => Or.imp_right fun ⟨_, _, me, _, _, term⟩ => me ▸ term ▸ ok.current }
  have old {m t b} (sent : ⟨m, t, b⟩ ∈ (h.send n x.term body).sent) :
      (m = n ∧ t = x.term ∧ b = body) ∨ ⟨m, t, b⟩ ∈ h.sent := by simpa [History.send] using sent
  have voted t c (sent : ⟨n, t, .vote c⟩ ∈ (h.send n x.term body).sent) :
      Precedes t (some c) x.disk := by
    rcases old sent with ⟨_, rfl, rfl⟩ | sent
    · exact .inr ⟨may.1.symm, .inr may.2.symm⟩
    · exact ok.voted t c sent
  have short {i} (le : i ≤ x.durable) : (upTo x.log i).length = i :=
    length_upTo (by have := ok.indexes; omega)
  refine ⟨_, rfl, le, s.grow le (acked := ?_) (means := ?_) (oneVote := ?_),
    ok.grow le ?_ voted ?_ ok.won fun role => { ok.leader role with }, fun m ne => ?_⟩
  · exact fun m p => Or.imp_right fun ⟨_, _, _, own, _, term⟩ => term ▸ own
  · refine List.forall_mem_cons.mpr ⟨.inr ?_, fun _ => .inl⟩
    cases body with
    | vote c =>
      exact fun ne => (may.1 ▸ ok.disk.promise c may.2 ne).mono le fun p a _ =>
        a.resolve_right fun ⟨_, eq, _⟩ => nomatch eq
    | ack i =>
      exact ⟨_, may.2.2, short may.2.1, fun p part _ term =>
        .inr ⟨i, rfl, rfl, part.trans may.2.2, (prefix_upTo.mp part).2, term⟩⟩
    | echo r => exact may.imp fun _ => .tail _
    | requestVote => trivial
    | _ => exact may
  · intro m t c d a b
    have once {c d} (eq : Body.vote c = body)
        (b : ⟨n, x.term, .vote d⟩ ∈ (h.send n x.term body).sent) :
        c = d := by
      have := voted _ _ b
      subst eq
      simp [Precedes, may.1, may.2] at this
      exact this.symm
    rcases old a with ⟨rfl, rfl, eq⟩ | earlier
    · exact once eq b
    rcases old b with ⟨rfl, rfl, eq⟩ | b
    · exact (once eq a).symm
    · exact s.oneVote m t c d earlier b
  · refine fun p => Or.imp_right fun ⟨i, eq, _, own, length, term⟩ => ?_
    subst eq
    have := shorter own may.2.2 (by rwa [short may.2.1])
    exact ⟨may.1, term, (prefix_upTo.mp this).1, Nat.le_trans length may.2.1⟩
  · intro t i l sent
    rcases old sent with ⟨_, rfl, rfl⟩ | sent
    · exact ⟨Nat.le_of_eq may.1.symm, fun _ _ => may.2⟩
    · exact ok.asked t i l sent
  · exact { acked := fun p a => a.resolve_right fun ⟨_, _, me, _⟩ => ne me
            voted := fun _ _ sent => (old sent).resolve_left (ne ·.1)
            asked := fun _ _ _ sent => (old sent).resolve_left (ne ·.1) }

variable (s : Sound h) (ok : NodeOk h n x)
include s ok

theorem sendAppend_ok {prev last commit}
    (r : (step h.sent n x (.sendAppend prev last commit)).Allowed) :
    Preserves h n (step h.sent n x (.sendAppend prev last commit)) := by
  open_rules r
  obtain ⟨role, ⟨order, within⟩, told⟩ := r
  have l := ok.leader role
  refine .send s ok ⟨upTo x.log prev, x.committed, ?_, length_upTo (by omega), rfl,
    l.own ▸ upTo_prefix _ _, by rwa [Node.committed, length_upTo ok.commit.1], l.chosen⟩
  rw [upTo_of_prefix (i := prev) (upTo_prefix x.log last) (by rwa [length_upTo within]),
    after_append_upTo, l.own]
  exact upTo_prefix _ _

theorem sendSnapshot_ok {index} (r : (step h.sent n x (.sendSnapshot index)).Allowed) :
    Preserves h n (step h.sent n x (.sendSnapshot index)) := by
  open_rules r
  refine .send s ok ((ok.leader r.1).chosen.part (prefix_upTo.mpr ⟨upTo_prefix _ _, ?_⟩))
  rw [length_upTo (Nat.le_trans r.2 ok.commit.1)]; exact r.2

theorem ack_ok {index} (r : (step h.sent n x (.ack index)).Allowed) :
    Preserves h n (step h.sent n x (.ack index)) := by
  open_rules r
  refine .send s ok ⟨r.2.1, r.2.2, ?_⟩
  rcases r.1 with role | le
  · exact (ok.leader role).own ▸ upTo_prefix _ _
  · obtain ⟨p, mine, length, theirs⟩ := ok.verified
    exact upTo_of_prefix mine (length ▸ le) ▸ (upTo_prefix _ _).trans theirs

end Raft
