import Paxos.Model

/-!
# The trace checker: `simulator trace-paxos | check-paxos`

A line is a word and numbers. `run` begins a run, with its seed and its quorums. Any other line
names a member first, and is an action of the model, or what the real member has stored, sent or
applied. The last line is `end`.
-/

namespace Paxos

def actions : List String := ["request", "follow", "campaign", "resign", "promise", "collect",
  "lead", "propose", "catchUp", "accept", "acknowledge", "choose", "announce", "learn", "snapshot",
  "install", "write", "sync", "crash"]

def parse : String → List Nat → Option Action
  | "request", [value] => some (.request value)
  | "follow", [ballot] => some (.follow ballot)
  | "campaign", [ballot] => some (.campaign ballot)
  | "resign", [] => some .resign
  | "promise", first :: stop => some (.promise first stop.head?)
  | "collect", [position] => some (.collect position)
  | "lead", [] => some .lead
  | "propose", [slot, value] => some (.propose slot value)
  | "catchUp", [slot, value] => some (.catchUp slot value)
  | "accept", [slot, value] => some (.accept slot value)
  | "acknowledge", stop :: beyond => some (.acknowledge stop beyond)
  | "choose", [value] => some (.choose value)
  | "announce", [] => some .announce
  | "learn", [value] => some (.learn value)
  | "snapshot", [length] => some (.snapshot length)
  | "install", log => some (.install log)
  | "write", [] => some .write
  | "sync", [] => some .sync
  | "crash", [] => some .crash
  | _, _ => none

/-- Bit `i` of a table says whether the members in the bits of `i` are a quorum. -/
def config (phase1 phase2 : Nat) : Except String Config := do
  let quorums (table : Nat) := (List.range 64).filter table.testBit
  unless (quorums phase1).all fun a => (quorums phase2).all (a &&& · ≠ 0) do
    throw "the quorums intersect"
  let holds (table : Nat) (nodes : List Node) := table.testBit (nodes.foldl (· ||| 1 <<< ·) 0)
  return ⟨(· % 64), holds phase1, holds phase2⟩

/-- The ballot and the value of the highest vote in each of `count` slots. -/
def highest (votes : List Vote) (first count : Nat) : List Nat :=
  (List.range' first count).flatMap fun slot =>
    let best := votes.foldl (init := (0, 0)) fun best x =>
      if x.slot = slot ∧ best.1 < x.ballot then (x.ballot, x.value) else best
    [best.1, best.2]

/-- The model's member, as a `state` line gives a real one whose window is `base` to `stop`. -/
def describe (m : Member) (base stop : Slot) : List Nat :=
  let votes := m.memory.votes.filter (base ≤ ·.slot)
  let stop := votes.foldl (max · <| ·.slot + 1) stop
  [base, stop, m.memory.promised, m.role.ctorIdx, m.memory.log.length] ++
    highest votes base (stop - base)

def check (c : Config) (s : State) : String → List Nat → Except String State
  | "state", n :: real@(base :: stop :: _) =>
    let model := describe (s.member n) base stop
    if model = real then .ok s
    else .error s!"the window, ballot, role, chosen prefix and votes are the model's: {model}"
  | "sent", n :: ballot :: announced :: first :: votes =>
    let st := (s.member n).memory
    if ballot = st.promised ∧ announced ≤ st.log.length ∧
      votes = highest st.votes first (votes.length / 2) then .ok s
    else .error "the frame has the ballot, the chosen prefix and the votes of the model's member"
  | "applied", [n, slot, value] =>
    if (s.member n).memory.log[slot]? = some value then .ok s
    else .error "the model's member has that value in its log"
  | word, n :: numbers => match parse word numbers with
    | some action => step c s n action
    | none => .error "the line is an action"
  | _, [] => .error "the line names a member"

def number (word : String) : Nat := word.foldl (fun sum digit => sum * 10 + (digit.toNat - 48)) 0

end Paxos

open Paxos in
def main (arguments : List String) : IO UInt32 := do
  let input ← IO.getStdin
  let mut (c, s) : Config × State := (⟨id, fun _ => false, fun _ => false⟩, {})
  let mut (seed, steps) := (0, 0)
  let mut counts := Array.replicate actions.length 0
  repeat
    let line := (← input.getLine).trimAsciiEnd.toString
    let word :: rest := line.splitOn " " | break
    if word = "end" then break
    if word.isEmpty then
      IO.eprintln "The trace is cut off."
      return 1
    let result ← match word, rest.map number with
      | "run", [next, phase1, phase2] => do
        (seed, steps) := (next, 0)
        pure ((config phase1 phase2).map ((·, {})))
      | _, numbers => pure ((check c s word numbers).map ((c, ·)))
    if let some index := actions.idxOf? word then
      counts := counts.modify index (· + 1)
      steps := steps + 1
    match result with
    | .ok next => (c, s) := next
    | .error condition =>
      IO.eprintln s!"seed {seed}, step {steps}: {line}\nThis does not hold: {condition}"
      IO.eprintln s!"Replay it with `simulator trace-paxos --seed {seed} --steps 1 | check-paxos --partial`."
      return 1
  let taken := actions.zip counts.toList
  IO.println s!"Multi-Paxos: the model allows all {counts.sum} steps"
  IO.println (", ".intercalate (taken.map fun (word, count) => s!"{word} {count}"))
  if counts.contains 0 ∧ ¬arguments.contains "--partial" then
    IO.eprintln "Some action was never taken. Check a longer trace, or pass --partial."
    return 1
  return 0
