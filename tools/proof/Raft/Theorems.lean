import Raft.Properties
import Raft.Reads

/-! The five properties hold in every run of the model, from any first configuration. -/
namespace Raft

variable [Bootstrap] {s t : State} (reachable : Reachable s) (path : Leads s t)
include reachable path

theorem election_safety : ElectionSafety s t := fun a b first second same => by
  obtain ⟨_, _, i, j, le⟩ := histories reachable path
  have := le.leader _ _ ((i.node a).leader first).won
  rw [same, ((j.node b).leader second).won] at this
  exact (Option.some.inj this).symm

theorem log_matching : LogMatching s t := fun a b index term first second => by
  obtain ⟨_, _, i, j, le⟩ := histories reachable path
  have va := ((i.node a).memory.valid.mono le.log).part (upTo_prefix _ index)
  have has := (j.node b).memory.valid.has va
  rw [length_upTo first.1, first.2] at has
  rw [← upTo_length (has.mp second), length_upTo first.1]

theorem leader_completeness : LeaderCompleteness s t := fun a b first second later => by
  obtain ⟨_, _, i, j, le⟩ := histories reachable path
  have l := (j.node b).leader second
  exact l.own ▸ j.sound.chosen_in_leader (((i.node a).leader first).chosen.mono le) later
    (by simp [l.won])

theorem state_machine_safety : StateMachineSafety s t := fun a b index first second => by
  obtain ⟨_, _, i, j, le⟩ := histories reachable path
  obtain ⟨withinA, _, ca⟩ := (i.node a).commit
  obtain ⟨withinB, _, cb⟩ := (j.node b).commit
  rw [← length_upTo withinA] at first
  rw [← length_upTo withinB] at second
  refine ⟨Nat.le_trans first (upTo_prefix _ _).length_le, ?_⟩
  rw [upTo_of_prefix (upTo_prefix _ _) first, upTo_of_prefix (upTo_prefix _ _) second]
  rcases j.sound.chosen_comparable (ca.mono le) cb with part | part
  · exact (upTo_of_prefix part first).symm
  · exact upTo_of_prefix part second

theorem read_safety : ReadSafety s t := fun a id leader term index ⟨idle, unsent⟩ sent => by
  obtain ⟨h, i, _⟩ := Invariant.initial.leads reachable
  obtain ⟨within, _, chosen⟩ := (i.node a).commit
  rw [← length_upTo within]
  rcases chosen with empty | ⟨q, hq, _, part⟩
  · exact Nat.le_trans (Nat.le_of_eq (congrArg List.length empty)) (Nat.zero_le _)
  have covers : Covers s h id q := by
    refine ⟨hq, fun n _ r mem same => ?_, fun _ _ _ sent => ?_⟩
    · unfold State.node at mem
      cases found : s.nodes.lookup n <;> rw [found] at mem
      · cases mem
      · obtain ⟨_, _, nodes, _⟩ := List.lookup_eq_some_iff.mp found
        exact absurd same (idle (n, _) (by simp [nodes]) r mem)
    · simpa using List.all_eq_true.mp unsent _ sent
  obtain ⟨_, _, covers⟩ := covers.leads i path
  exact Nat.le_trans part.length_le (covers.confirmed _ _ _ sent)

/-! The build fails if a proof has a gap, or relies on more than Lean's three standard axioms. -/

/-- info: 'Raft.election_safety' depends on axioms: [propext, Classical.choice, Quot.sound] -/
#guard_msgs in #print axioms election_safety
/-- info: 'Raft.log_matching' depends on axioms: [propext, Classical.choice, Quot.sound] -/
#guard_msgs in #print axioms log_matching
/-- info: 'Raft.leader_completeness' depends on axioms: [propext, Classical.choice, Quot.sound] -/
#guard_msgs in #print axioms leader_completeness
/-- info: 'Raft.state_machine_safety' depends on axioms: [propext, Classical.choice, Quot.sound] -/
#guard_msgs in #print axioms state_machine_safety
/-- info: 'Raft.read_safety' depends on axioms: [propext, Classical.choice, Quot.sound] -/
#guard_msgs in #print axioms read_safety

end Raft
