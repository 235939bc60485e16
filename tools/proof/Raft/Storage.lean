import Raft.Invariant

/-! Writes and crashes keep the invariant. -/
namespace Raft

theorem Precedes.trans {t v} {a b : Store} (first : Precedes t v a)
    (second : Precedes a.term a.vote b) :
    Precedes t v b := by grind

theorem Precedes.refl (a : Store) : Precedes a.term a.vote a := .inr ⟨rfl, .inr rfl⟩

variable [Bootstrap] {h : History} {n : NodeId} {x : Node} (ok : NodeOk h n x)
include ok

theorem write_ok : NodeOk h n (step h.sent n x .write).node :=
  { ok with
    write := ok.memory
    order := ⟨ok.order.1.trans ok.order.2, .refl _⟩
    indexes := ⟨Nat.le_refl _, Nat.le_trans ok.indexes.2.1 ok.indexes.2.2, Nat.le_refl _⟩
    inWrite := fun _ part _ => part }

theorem tear_ok {index} (le : x.writeAfter ≤ index) :
    NodeOk h n (step h.sent n x (.tear index)).node :=
  have part := upTo_prefix x.write.log index
  have ⟨a, b, _⟩ := ok.indexes
  { ok with
    disk := ⟨ok.write.valid.part part, Nat.le_trans (ok.write.valid.older part) ok.write.older,
      fun p a kept =>
        have has := prefix_upTo.mpr ((ok.write.keeps p a kept).imp_right (Nat.le_trans · le))
        ⟨has, has.length_le⟩,
      ok.write.promise⟩
    order := ⟨.refl x.write, ok.order.2⟩
    onDisk := fun p mine (short : _ ≤ x.durable) =>
      prefix_upTo.mpr ⟨ok.inWrite p mine (by omega), by omega⟩
    acked := fun p a => Nat.le_trans (ok.acked p a) ok.terms.1
    voted := fun t c m => (ok.voted t c m).trans (b := x.write) ok.order.1
    asked := fun t i l m => (ok.asked t i l m).imp_left (Nat.le_trans · ok.terms.1)
    won := fun t m => (ok.won t m).imp_left (Nat.le_trans · ok.terms.1) }

theorem sync_ok : NodeOk h n (step h.sent n x .sync).node :=
  have whole : StoreOk h n x.write x.write.log.length :=
    { ok.write with
      keeps := fun p a kept => have has := (ok.write.keeps p a kept).1; ⟨has, has.length_le⟩ }
  have ⟨_, rises, within⟩ := ok.indexes
  have length := length_upTo within
  have covered := (ok.inWrite _ (upTo_prefix _ _) (Nat.le_of_eq length)).length_le
  { tear_ok ok (Nat.le_refl _) with
    memory := { ok.memory with
      keeps := fun p a kept => (ok.memory.keeps p a kept).imp_right (Nat.le_trans · rises) }
    write := whole, disk := whole
    indexes := ⟨show x.pending ≤ _ from length ▸ covered, Nat.le_refl _, within⟩
    onDisk := ok.inWrite }

theorem restart_ok {commit} (r : (step h.sent n x (.restart commit)).Allowed) :
    NodeOk h n (step h.sent n x (.restart commit)).node := by
  open_rules r
  have learned : ∃ t, Chosen h t
      (if x.learned.length < x.commit then x.committed else x.learned) := by
    split
    · exact ok.commit.2
    · exact ok.learned
  exact {
    memory := ok.disk, write := ok.disk, disk := ok.disk, learned
    acked := ok.acked, voted := ok.voted
    order := ⟨.refl _, .refl _⟩
    indexes := ⟨Nat.le_refl _, Nat.le_refl _, Nat.le_refl _⟩
    onDisk := fun _ part _ => part
    inWrite := fun _ part _ => part
    asked := fun t i l m => ⟨(ok.asked t i l m).1, nofun⟩
    won := fun t m => ⟨(ok.won t m).1, nofun⟩
    verified := ⟨[], List.nil_suffix, rfl, List.nil_suffix⟩
    commit := ⟨r.1, learned.imp fun _ chosen => chosen.part r.2⟩
    follower := nofun, candidate := nofun, leader := nofun }

end Raft
