import Raft.Model

/-! The lines that `simulator trace-raft` writes. `tools/simulator/src/raft_trace.rs` describes them. -/
namespace Raft

/-- What a real node says of itself after a call. -/
structure Seen where
  term : Nat
  vote : Option NodeId
  role : Role
  commit : Nat
  durable : Nat
  verified : Nat
  config : Config
  /-- The log is `entries` after the entry with this index and term. -/
  prevIndex : Nat
  prevTerm : Nat
  entries : Log

def Seen.lastIndex (real : Seen) : Nat := real.prevIndex + real.entries.length

/-- A word, its numbers, and the numbers after a `|`. -/
structure Line where
  word : String
  numbers : List Nat
  seen : List Nat

/-- Reads the text before the position `i`, backwards, up to the end of the first word. -/
private def scan (text : ByteArray) (i value scale : Nat) (numbers seen : List Nat) : Line :=
  match i with
  | 0 => ⟨"", numbers, seen⟩
  | i + 1 =>
    let c := text[i]!
    if 48 ≤ c && c ≤ 57 then scan text i (value + scale * (c - 48).toNat) (scale * 10) numbers seen
    else if c ≤ 32 then scan text i 0 1 (if scale = 1 then numbers else value :: numbers) seen
    else if c == 124 then scan text i 0 1 [] numbers
    else ⟨(String.fromUTF8? (text.extract 0 (i + 1))).getD "", numbers, seen⟩

def Line.parse (text : String) : Line := scan text.toUTF8 text.utf8ByteSize 0 1 [] []

private def members (bits : Nat) (first : NodeId := 0) : List NodeId :=
  if bits = 0 then [] else
    if bits % 2 = 1 then first :: members (bits / 2) (first + 1) else members (bits / 2) (first + 1)

private def parseConfig (voters outgoing : Nat) : Config :=
  ⟨members voters, if outgoing = 0 then none else some (members outgoing)⟩

def parseVote (vote : Nat) : Option NodeId := if vote = 0 then none else some vote

def parseEntries (numbers : List Nat) (log : Log := []) : Option Log :=
  match numbers with
  | [] => some log
  | term :: value :: voters :: outgoing :: rest =>
    let config := if voters = 0 then none else some (parseConfig voters outgoing)
    parseEntries rest (⟨term, value, config⟩ :: log)
  | _ => none

def Seen.parse : List Nat → Option Seen
  | term :: vote :: role :: commit :: durable :: verified :: voters :: outgoing ::
      prevIndex :: prevTerm :: entries => do
    let role ← [Role.waiting, .follower, .candidate, .leader][role]?
    some { term, vote := parseVote vote, role, commit, durable, verified, prevIndex, prevTerm
           config := parseConfig voters outgoing, entries := ← parseEntries entries }
  | _ => none

end Raft
