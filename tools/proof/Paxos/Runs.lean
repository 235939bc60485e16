import Paxos.Theorems

/-! # Runs that show that the theorems are not vacuous. Lean's kernel checks each. -/

namespace Paxos

/-- Any `phase1` of the first `size` members are a quorum of phase 1, and likewise for phase 2. -/
def sizes (size phase1 phase2 : Nat) : Config :=
  let count (nodes : List Node) := (List.range size).countP (· ∈ nodes)
  ⟨(· % 5), (phase1 ≤ count ·), (phase2 ≤ count ·)⟩

/-- So the theorems apply to each run below but the second. -/
theorem sizes_intersect {size one two} (h : size < one + two) : (sizes size one two).Intersect := by
  intro a b ha hb
  false_or_by_contra
  have : ∀ all : List Node, all.countP (· ∈ a) + all.countP (· ∈ b) ≤ all.length := by
    intro all
    induction all <;> grind
  have := this (List.range size)
  simp only [sizes, decide_eq_true_eq, List.length_range] at ha hb this
  omega

/-- Runs the actions, as if the conditions with the name `dropped` did not exist. -/
def run (c : Config) (dropped : Option String) : List (Node × Action) → State → Option State
  | [], s => some s
  | (n, action) :: rest, s =>
    if (conditions c s n action).all fun (name, holds) => holds || some name == dropped
    then run c dropped rest (apply s n action) else none

/-- A run that drops no condition is one of the model. -/
theorem run_leads {c actions first s t} (before : Leads c first s)
    (eq : run c none actions s = some t) : Leads c first t := by
  induction actions generalizing s with
  | nil => exact Option.some.inj eq ▸ before
  | cons x rest ih =>
    simp only [run] at eq
    split at eq
    · refine ih (before.step (n := x.1) (action := x.2) ?_) eq
      unfold step
      split <;> grind
    · cases eq

/-- The logs of the first three members after the run. -/
def logs (c : Config) (dropped : Option String) (actions : List (Node × Action)) :=
  (run c dropped actions {}).map fun s => [0, 1, 2].map fun n => (s.member n).memory.log

def durably (n : Node) (action : Action) : List (Node × Action) :=
  [(n, action), (n, .write), (n, .sync)]

/-- The owner of `b` is elected by `voters`. `sent` promises are in the network already. -/
def elect (b : Ballot) (voters : List Node) (sent : Nat) : List (Node × Action) :=
  (voters.zipIdx sent).flatMap (fun (n, i) =>
    durably n (if n = b % 5 then .campaign b else .follow b) ++
      [(n, .promise 0 none), (b % 5, .collect i)]) ++ [(b % 5, .lead)]

def propose (leader : Node) (v : Value) : List (Node × Action) :=
  (leader, .request v) :: durably leader (.propose 0 v) ++ [(leader, .acknowledge 1 [])]

def vote (n : Node) (v : Value) : List (Node × Action) :=
  durably n (.accept 0 v) ++ [(n, .acknowledge 1 [])]

/-- A value is chosen, and a follower learns it. -/
example : logs (sizes 3 2 2) none (elect 5 [0, 1] 0 ++ propose 0 7 ++ vote 1 7 ++
    [(0, .choose 7), (0, .announce), (1, .learn 7)]) = some [[7], [7], []] := by decide +kernel

/-- Quorums that do not intersect choose two values. -/
example : logs (sizes 3 2 1) none (elect 5 [0, 1] 0 ++ propose 0 7 ++ [(0, .choose 7)] ++
    elect 6 [1, 2] 2 ++ propose 1 8 ++ [(1, .choose 8)]) = some [[7], [8], []] := by decide +kernel

/-- An acknowledgement before the vote is durable: a crash loses it. -/
example : logs (sizes 3 2 2) "each slot is in its log, or has a durable vote"
    (elect 5 [0, 1] 0 ++ propose 0 7 ++
      [(1, .accept 0 7), (1, .acknowledge 1 []), (0, .choose 7), (1, .crash)] ++
      elect 6 [1, 2] 2 ++ propose 1 8 ++ vote 2 8 ++ [(1, .choose 8)]) = some [[7], [8], []] := by
  decide +kernel

/-- A deposed leader installs a snapshot and goes on. Its follower takes the announcement to be
about the old proposal, and learns a value that was never chosen. -/
example : logs (sizes 5 3 3) "it does not lead"
    (elect 5 [0, 1, 2] 0 ++ propose 0 7 ++ vote 1 7 ++
      elect 7 [2, 3, 4] 3 ++ propose 2 8 ++ vote 3 8 ++ vote 4 8 ++
      [(2, .choose 8), (2, .snapshot 1), (0, .install [8]), (0, .announce), (1, .learn 7)]) =
    some [[8], [7], [8]] := by decide +kernel

end Paxos
