import Raft.Trace

/-!
# The trace checker

`simulator trace-raft | check-raft` replays what real nodes did as actions of the model. It infers
the actions from a node's input, its output and its state afterwards. The model's state changes only
in `take`, and carries a proof that it is reachable, so a wrong inference can reject a correct trace
but cannot leave the model. After each call into a node, `compare` checks that both are in the same
state.
-/
namespace Raft

/-- The simulator's first node bootstraps the cluster. -/
local instance : Bootstrap := ⟨{ voters := [1] }⟩

def actionNames : Array String := #["raiseTerm", "stepDown", "campaign", "requestVote", "vote",
  "sendVote", "win", "propose", "propose (joint)", "propose (not joint)", "sendHeartbeat", "follow",
  "sendAppend", "append", "ack", "commit", "sendSnapshot", "install", "write", "tear", "sync",
  "restart", "read", "echo", "confirm"]

/-- The position in `actionNames`. -/
def Action.number : Action → Nat
  | .raiseTerm .. => 0 | .stepDown => 1 | .campaign => 2 | .requestVote => 3 | .vote .. => 4
  | .sendVote .. => 5 | .win .. => 6 | .propose _ none => 7
  | .propose _ (some c) => if c.outgoing.isSome then 8 else 9
  | .sendHeartbeat .. => 10 | .follow .. => 11 | .sendAppend .. => 12 | .append .. => 13
  | .ack .. => 14 | .commit .. => 15 | .sendSnapshot .. => 16 | .install .. => 17 | .write => 18
  | .tear .. => 19 | .sync => 20 | .restart .. => 21 | .read .. => 22 | .echo .. => 23
  | .confirm .. => 24

/-- What a node has received and sent in its current term. Quorums are taken from here, so a node
cannot count a message that never reached it. -/
structure Inbox where
  votes : List NodeId := []
  acks : List (NodeId × Nat) := []
  echoes : List (NodeId × Nat) := []
  leader : NodeId := 0
  lastRound : Nat := 0
  hasNewRead : Bool := false

structure Checker where
  model : { s : State // Reachable s } := ⟨{}, .refl⟩
  inboxes : Array Inbox := .replicate 64 {}
  /-- The confirmed reads, newest first. A read's id is the step at which its leader accepted it. -/
  confirmed : List Read := []
  seed : Nat := 0
  /-- The number of steps in this seed's run, and in all runs. -/
  step : Nat := 0
  steps : Nat := 0
  counts : Array Nat := .replicate actionNames.size 0

abbrev CheckM := EStateM String Checker

def node (n : NodeId) : CheckM Node := return (← get).model.1.node n

def inbox (n : NodeId) : CheckM Inbox := return (← get).inboxes.getD n {}

def note (n : NodeId) (f : Inbox → Inbox) : CheckM Unit :=
  modify fun c => { c with inboxes := c.inboxes.modify n f }

/-- Takes one step of the model. -/
def take (n : NodeId) (a : Action) : CheckM Unit := do
  let ⟨s, reachable⟩ := (← get).model
  let r := s.step n a
  if allowed : r.broken = [] then
    modify fun c => { c with model := ⟨s.apply n r, reachable.step n a allowed⟩
                             counts := c.counts.modify a.number (· + 1) }
  else
    throw s!"action {actionNames[a.number]!} breaks the rule: {"; ".intercalate r.broken}"

/-- Takes a step that must send the message that the real node sent. -/
def send (n term : Nat) (a : Action) (body : Body) : CheckM Unit := do
  take n a
  unless (← get).model.1.sent.head? = some ⟨n, term, body⟩ do
    throw s!"action {actionNames[a.number]!} sends another message in the model"

@[inline] def expect {α} [DecidableEq α] [ToString α] (what : String) (real model : α) :
    CheckM Unit :=
  unless real = model do throw s!"{what} is {real}, but {model} in the model"

@[inline] def expectAtMost (what : String) (real model : Nat) : CheckM Unit :=
  unless real ≤ model do throw s!"{what} is {real}, but only {model} in the model"

instance : ToString Config := ⟨fun c => s!"{c.voters} (outgoing: {c.outgoing})"⟩
instance : ToString Entry := ⟨fun e => s!"{e.value} of term {e.term}"⟩

/-- The real node may know less than the model about what is durable and verified. It also forgets
its leader during a pre-vote. -/
def compare (x : Node) (real : Seen) : CheckM Unit := do
  expect "the term" real.term x.term
  expect "the vote" real.vote x.vote
  expect "being leader" (real.role == .leader) (x.role == .leader)
  expect "being candidate" (real.role == .candidate) (x.role == .candidate)
  expect "the last index" real.lastIndex x.log.length
  expect "the end of the log" real.entries (x.log.take real.entries.length)
  expect "the term before the new entries" real.prevTerm (lastTerm (x.log.drop real.entries.length))
  expect "the commit index" real.commit x.commit
  expectAtMost "the durable index" real.durable x.durable
  expectAtMost "the verified index" real.verified x.verified
  -- A node that joins has no configuration before its first entry.
  unless x.log.isEmpty do expect "the configuration" real.config (config x.log)

def raise (n : NodeId) (value : Nat) (values : List (NodeId × Nat)) : List (NodeId × Nat) :=
  (n, max value ((values.lookup n).getD 0)) :: values.filter (·.1 != n)

/-- The moment at which a leader confirms a read cannot be seen from outside. The model does it as
early as it can, so it has done it whenever the real node may have. -/
def advanceReads (n : NodeId) : CheckM Unit := do
  let x ← node n
  let box ← inbox n
  if box.hasNewRead && lastTerm x.committed == x.term then
    take n (.read (← get).step (box.lastRound + 1))
    note n ({ · with hasNewRead := false })
  for read in (← node n).reads.reverse do
    let echoes := box.echoes.filter (read.round ≤ ·.2)
    unless (config x.log).quorum (n :: echoes.map (·.1)) do break
    take n (.confirm read echoes)
    modify fun c => { c with confirmed := read :: c.confirmed }

def enterTerm (n : NodeId) (real : Seen) : CheckM Unit := do
  let term := (← node n).term
  if term < real.term then
    note n fun _ => {}
    if real.role != .candidate then take n (.raiseTerm real.term) else
      if term + 1 < real.term then take n (.raiseTerm (real.term - 1))
      take n .campaign

/-- What a candidate or leader did by itself, after it had taken in its input. -/
def lead (n : NodeId) (real : Seen) : CheckM Unit := do
  if real.role == .leader && (← node n).role != .leader then
    take n (.sendVote n)
    take n (.win (n :: (← inbox n).votes))
  let x ← node n
  if x.role == .leader then
    if x.commit < real.commit then
      take n (.ack x.durable)
      let acks := (n, x.durable) :: (← inbox n).acks
      take n (.commit real.commit (acks.filter (real.commit ≤ ·.2)))
    advanceReads n
    for e in (real.entries.take (real.lastIndex - x.log.length)).reverse do
      take n (.propose e.value e.config)
      if e.config.isSome then advanceReads n
  if real.role == .waiting && (x.role == .leader || x.role == .candidate) then take n .stepDown

def malformed {α} : CheckM α := throw "the line is not part of a trace of `simulator trace-raft`"

def entriesOf (numbers : List Nat) : CheckM Log := (parseEntries numbers).elim malformed pure

def follow (n leader round : Nat) : CheckM Unit := do
  take n (.follow leader round)
  note n ({ · with leader })

def install (n index : Nat) : CheckM Unit := do
  let term := (← node n).term
  let offer (m : Message) := match m.body with
    | .snapshot log =>
      if m.term ≤ term && log.length == index then some (Action.install m.sender m.term log)
      else none
    | _ => none
  let some action := (← get).model.1.sent.findSome? offer | throw "no leader sent this snapshot"
  take n action

/-- A message of the node's own term has arrived. -/
def receive (n sender : NodeId) (real : Seen) : String → List Nat → CheckM Unit
  | "got-request", [index, term] => do
    if real.vote != (← node n).vote then take n (.vote sender index term)
  | "got-vote", [] => note n fun box => { box with votes := sender :: box.votes }
  | "got-append", round :: prev :: prevTerm :: commit :: entries => do
    unless real.role == .follower do return
    follow n sender round
    let log := (← node n).log
    unless Has log prev prevTerm do return
    let entries ← entriesOf entries
    let last := prev + entries.length
    let stop := if shared log (entries ++ upTo log prev) = last then last else real.lastIndex
    if stop ≤ real.verified then take n (.append sender prev prevTerm entries commit stop)
  | "got-chunk", [round, index, term] => do
    unless real.role == .follower do return
    follow n sender round
    if Has (← node n).log index term then install n index
  | "got-ack", [round, index] => note n fun box =>
    { box with acks := raise sender index box.acks, echoes := raise sender round box.echoes }
  | "got-read", [] => note n ({ · with hasNewRead := true })
  | _, _ => malformed

/-- A call into a node has returned. -/
def call (n : NodeId) (real : Seen) (word : String) (numbers : List Nat) : CheckM Unit := do
  if word == "start" then
    let disk := (← node n).disk
    let isUnchanged := disk.term = real.term ∧ disk.vote = real.vote ∧
      disk.log.length = real.lastIndex ∧ disk.log.take real.entries.length = real.entries ∧
      Has disk.log real.prevIndex real.prevTerm
    unless isUnchanged do take n (.tear real.lastIndex)
    -- The first start of a node is not counted as a restart.
    if ((← get).model.1.nodes.lookup n).isSome then take n (.restart real.commit)
    note n fun _ => {}
  else
    enterTerm n real
    match word, numbers with
    | "call", [] => pure ()
    | "synced", [] => take n .sync
    | "stored", [index] => if real.role != .leader && index ≤ real.commit then install n index
    | _, sender :: term :: rest => if term == real.term then receive n sender real word rest
    | _, _ => malformed
    lead n real
  compare (← node n) real

def heartbeat (n term round : Nat) : CheckM Unit := do
  send n term (.sendHeartbeat round) (.heartbeat round)
  note n fun box => { box with lastRound := max box.lastRound round }

/-- A node has sent a message, begun a write, or begun or ended a read. -/
def output (n : NodeId) : String → List Nat → CheckM Unit
  | "append", term :: round :: prev :: prevTerm :: commit :: entries => do
    let entries ← entriesOf entries
    heartbeat n term round
    send n term (.sendAppend prev (prev + entries.length) commit)
      (.append prev prevTerm entries commit)
  | "ack", [term, round, index] => do
    send n term (.echo (← inbox n).leader round) (.echo round)
    send n term (.ack index) (.ack index)
  | "write", [term, vote, last] => do
    take n .write
    let write := (← node n).write
    expect "the written term" term write.term
    expect "the written vote" (parseVote vote) write.vote
    expect "the last written index" last write.log.length
  | "request", [term, index, last] => send n term .requestVote (.requestVote index last)
  | "vote", [term, candidate] => send n term (.sendVote candidate) (.vote candidate)
  | "chunk", [term, round, index, last] => do
    heartbeat n term round
    take n (.sendSnapshot index)
    expect "the snapshot's term" last (lastTerm (upTo (← node n).log index))
  | "read", [] => note n ({ · with hasNewRead := true })
  | "ready", [began, index] => do
    unless (← get).confirmed.any fun read => began ≤ read.id && read.index ≤ index do
      throw s!"the read of step {began} is served at index {index}, which no leader confirmed"
    expectAtMost "the read index" index (← node n).commit
  | _, _ => malformed

def checkLine (line : Line) : CheckM Unit := do
  let n :: numbers := line.numbers | malformed
  if line.word == "seed" then
    return ← modify fun c => { seed := n, steps := c.steps, counts := c.counts }
  modify fun c => { c with step := c.step + 1, steps := c.steps + 1 }
  if line.seen.isEmpty then output n line.word numbers else
    let some real := Seen.parse line.seen | malformed
    call n real line.word numbers

/-- Checks the lines up to `end`. -/
partial def checkAll (input : IO.FS.Stream) (c : Checker) : ExceptT String IO Checker := do
  let text ← input.getLine
  if text == "end\n" then return c
  if text.isEmpty then throw s!"the trace breaks off after {c.steps} steps"
  match (checkLine (.parse text)).run c with
  | .ok _ c => checkAll input c
  | .error what c =>
    throw s!"seed {c.seed}, step {c.step} ({c.steps} in all): {what}\n  {text.trimAscii}\n\
      replay: simulator trace-raft --seed {c.seed} --steps {c.step} | check-raft --partial"

end Raft

open Raft in
def main (arguments : List String) : IO UInt32 := do
  unless arguments == [] || arguments == ["--partial"] do
    IO.eprintln "usage: simulator trace-raft | check-raft [--partial]\n\
      With --partial, the trace need not take every action of the model."
    return 2
  match ← (checkAll (← IO.getStdin) {}).run with
  | .error what => IO.eprintln s!"FAILED: {what}"; return 1
  | .ok c =>
    let counts := (actionNames.zip c.counts).toList
    for (name, count) in counts do IO.println s!"{name}: {count}"
    let missing := (counts.filter (·.2 == 0)).map (·.1)
    if arguments == [] && missing != [] then
      IO.eprintln s!"FAILED: the trace never took {", ".intercalate missing}"
      return 1
    IO.println s!"The model allows all {c.steps} steps."
    return 0
