import Raft.Properties

/-!
# The theorems are not vacuous

One run of the model commits, changes its members and confirms a read. Each of the others plants a
classic bug: it ignores one precondition of `step`, obeys all others, and violates a property.
Lean's kernel evaluates the runs.
-/
namespace Raft.Runs

local instance : Bootstrap := ⟨{ voters := [1, 2, 3] }⟩

abbrev Script := List (NodeId × Action)

/-- The state after the actions, whether or not they are allowed. -/
def run (s : State) : Script → State
  | [] => s
  | (n, a) :: rest => run (s.apply n (s.step n a)) rest

/-- The preconditions that the actions ignore. -/
def broken (s : State) : Script → List String
  | [] => []
  | (n, a) :: rest => (s.step n a).broken ++ broken (s.apply n (s.step n a)) rest

theorem leads {r s : State} (path : Leads r s) :
    ∀ script, broken s script = [] → Leads r (run s script)
  | [], _ => path
  | (n, a) :: rest, allowed =>
    have ⟨first, others⟩ := List.append_eq_nil_iff.mp allowed
    leads (path.step n a first) rest others

def on (n : NodeId) (actions : List Action) : Script := actions.map (n, ·)

/-- `n`, whose log ends at `index` and `last`, wins its next term with the vote of `voter`. -/
def elect (n voter index last : Nat) : Script :=
  on n [.campaign, .write, .sync, .requestVote, .sendVote n] ++
  on voter [.vote n index last, .write, .sync, .sendVote n] ++ on n [.win [n, voter]]

/-- `n` sends `entries` to `follower`. -/
def copy (n follower prev prevTerm : Nat) (entries : Log) : Script :=
  let last := prev + entries.length
  on n [.sendHeartbeat 1, .sendAppend prev last 0] ++
  on follower [.follow n 1, .append n prev prevTerm entries 0 last]

/-- `nodes` store and acknowledge their logs, and `n` commits `index`. -/
def commit (n index : Nat) (nodes : List NodeId) : Script :=
  nodes.flatMap (on · [.write, .sync, .ack index]) ++ on n [.commit index (nodes.map (·, index))]

/-- Node 1 leads term 1, and has one entry. -/
def proposed : Script := on 2 [.raiseTerm 1] ++ elect 1 2 0 0 ++ on 1 [.propose 7 none]

/-- It has committed the entry with node 2. -/
def committed : Script := proposed ++ copy 1 2 0 0 [⟨1, 7, none⟩] ++ commit 1 1 [1, 2]

/-- Node 3, whose log is empty, wins term 2. -/
def thirdWins : Script := on 3 [.raiseTerm 1] ++ on 2 [.raiseTerm 2] ++ elect 3 2 0 0

/-- Node 4 replaces node 3, and a read is confirmed. -/
def healthy : Script :=
  let joint : Config := ⟨[1, 2, 4], some [1, 2, 3]⟩
  let final : Config := ⟨[1, 2, 4], none⟩
  committed ++
  on 1 [.propose 0 joint] ++ copy 1 2 1 1 [⟨1, 0, joint⟩] ++ commit 1 2 [1, 2] ++
  on 1 [.propose 0 final] ++ copy 1 2 2 1 [⟨1, 0, final⟩] ++ commit 1 3 [1, 2] ++
  on 1 [.read 9 2, .sendHeartbeat 2] ++ on 2 [.echo 1 2] ++ on 1 [.confirm ⟨9, 2, 3⟩ [(2, 2)]]

theorem a_run_commits_and_reads : ∃ s, Reachable s ∧ (s.node 1).commit = 3 ∧
    config (s.node 1).committed = ⟨[1, 2, 4], none⟩ ∧ ⟨1, 1, .readIndex 9 3⟩ ∈ s.sent :=
  ⟨run {} healthy, leads .refl _ (by decide +kernel), by decide +kernel⟩

/-- Without `rule`, some run violates `Property`. -/
def Needs (Property : State → State → Prop) (rule : String) : Prop :=
  ∃ first second, broken {} (first ++ second) = [rule] ∧
    ¬Property (run {} first) (run (run {} first) second)

/-- Evaluates a run, and the property at these arguments. -/
local macro "violated " arguments:term,* : term => `(⟨by decide +kernel, fun holds =>
  absurd (holds $(arguments.getElems)*) (by decide +kernel)⟩)

theorem second_vote : Needs ElectionSafety "one vote per term" :=
  ⟨proposed, elect 3 2 0 0, violated 1, 3⟩

theorem unchecked_append : Needs LogMatching "the previous entry matches" :=
  ⟨proposed ++ thirdWins ++ on 3 [.propose 8 none, .propose 9 none],
    on 1 [.raiseTerm 2] ++ copy 3 1 1 2 [⟨2, 9, none⟩], violated 3, 1, 2, 2⟩

theorem vote_for_a_stale_log : Needs LeaderCompleteness "the candidate's log is up to date" :=
  ⟨committed, thirdWins, violated 1, 3⟩

theorem ack_before_sync : Needs LeaderCompleteness "the entries are durable" :=
  ⟨proposed ++ copy 1 2 0 0 [⟨1, 7, none⟩] ++ on 2 [.ack 1] ++
      on 1 [.write, .sync, .ack 1, .commit 1 [(1, 1), (2, 1)]],
    on 2 [.restart 0] ++ thirdWins, violated 1, 3⟩

/-- Figure 3.7, with three nodes. -/
theorem commit_by_counting : Needs StateMachineSafety "the entry is of this term" :=
  ⟨proposed ++ thirdWins ++ on 3 [.propose 8 none] ++
      on 1 [.raiseTerm 2] ++ on 2 [.raiseTerm 3] ++ elect 1 2 1 1 ++
      copy 1 2 0 0 [⟨1, 7, none⟩] ++ commit 1 1 [1, 2],
    on 3 [.raiseTerm 3] ++ on 2 [.raiseTerm 4] ++ elect 3 2 1 2 ++ on 3 [.propose 9 none] ++
      copy 3 2 0 0 [⟨4, 9, none⟩, ⟨2, 8, none⟩] ++ commit 3 2 [2, 3],
    violated 1, 3, 1⟩

theorem change_in_one_step :
    Needs LeaderCompleteness "voters change through a joint configuration" :=
  ⟨committed ++ on 1 [.propose 0 (some { voters := [1] })] ++ commit 1 2 [1],
    on 3 [.raiseTerm 2] ++ elect 2 3 1 1, violated 1, 2⟩

theorem read_at_a_new_leader : Needs ReadSafety "a read waits for a commit in this term" :=
  ⟨committed,
    on 3 [.raiseTerm 2] ++ elect 2 3 1 1 ++ on 2 [.read 9 1, .sendHeartbeat 1] ++
      on 3 [.echo 2 1] ++ on 2 [.confirm ⟨9, 1, 0⟩ [(3, 1)]],
    violated 1, 9, 2, 2, 0⟩

theorem all : True :=
  have := a_run_commits_and_reads; have := second_vote; have := unchecked_append
  have := vote_for_a_stale_log; have := ack_before_sync; have := commit_by_counting
  have := change_in_one_step; have := read_at_a_new_leader; trivial

/-- info: 'Raft.Runs.all' depends on axioms: [propext, Quot.sound] -/
#guard_msgs in #print axioms all

end Raft.Runs
