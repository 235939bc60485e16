/-!
# Raft as `raft-core` runs it

Read this beside figure 3.1 of Ongaro's dissertation; the section numbers are from there. The
theorems and the trace checker both use the function `step`.

The network keeps every message forever, and any node may receive any message at any time. That
covers loss, duplication and reordering. There are no timers, so whatever is allowed may happen at
any time. Pre-votes and leadership transfers only decide when a node campaigns, and are left out.
A snapshot stands for the entries that it covers, so compaction is not a step.
-/
namespace Raft

/-- One incarnation of a node. A node that loses its disk comes back as another. -/
abbrev NodeId := Nat

/-! ## Configurations (§4.3) -/

structure Config where
  voters : List NodeId
  /-- The old voters, in a joint configuration. -/
  outgoing : Option (List NodeId) := none
deriving DecidableEq

def majority (voters nodes : List NodeId) : Bool :=
  voters.length < 2 * voters.countP (· ∈ nodes)

def Config.quorum (c : Config) (nodes : List NodeId) : Bool :=
  majority c.voters nodes && c.outgoing.all (majority · nodes)

/-- Voters change through a joint configuration. A change of learners keeps the voters. -/
def Config.mayBecome (c next : Config) : Bool :=
  match c.outgoing with
  | none => next = c ∨ next.outgoing = some c.voters
  | some _ => next = { voters := c.voters }

/-- The configuration of the empty log. The theorems hold for any. -/
class Bootstrap where
  config : Config

/-! ## Logs -/

structure Entry where
  term : Nat
  value : Nat
  config : Option Config := none
deriving DecidableEq

/-- Newest entry first, so `p <:+ log` says that `p` is a prefix of `log` in the paper's sense. -/
abbrev Log := List Entry

def lastTerm : Log → Nat
  | [] => 0
  | e :: _ => e.term

/-- The entries with the indexes 1 to `index`. -/
def upTo (log : Log) (index : Nat) : Log := log.drop (log.length - index)

/-- The entries after `index`. -/
def after (log : Log) (index : Nat) : Log := log.take (log.length - index)

/-- `log` has an entry with this index and term. -/
abbrev Has (log : Log) (index term : Nat) : Prop :=
  index ≤ log.length ∧ lastTerm (upTo log index) = term

/-- The last index at which two logs have the same term. -/
def shared (log : Log) : Log → Nat
  | [] => 0
  | e :: rest => if Has log (rest.length + 1) e.term then rest.length + 1 else shared log rest

/-- §3.6.1: a log that ends at this index and term is at least as up to date as `log`. -/
abbrev UpToDate (index term : Nat) (log : Log) : Prop :=
  lastTerm log < term ∨ (lastTerm log = term ∧ log.length ≤ index)

/-- §4.1: the latest configuration in the log applies, committed or not. -/
def config [Bootstrap] : Log → Config
  | [] => Bootstrap.config
  | e :: rest => match e.config with | some c => c | none => config rest

/-! ## Nodes and messages -/

/-- §3.8: what a node writes to its disk. -/
structure Store where
  term : Nat := 0
  vote : Option NodeId := none
  log : Log := []

/-- A `waiting` node is a follower that has not heard from the leader of its term. -/
inductive Role | waiting | follower | candidate | leader
deriving DecidableEq

/-- A read that may be served at `index` once a quorum has answered the heartbeat `round`. -/
structure Read where
  id : Nat
  round : Nat
  index : Nat
deriving DecidableEq

/-- The fields of `Store` are the copy in memory. -/
structure Node extends Store where
  role : Role := .waiting
  commit : Nat := 0
  /-- On a follower: the log is known to match the leader's up to this index. -/
  verified : Nat := 0
  reads : List Read := []
  disk : Store := {}
  /-- The latest write. One that failed stays here, because it may still reach the disk. -/
  write : Store := {}
  /-- That write leaves the stored entries up to this index alone, and replaces the others. -/
  writeAfter : Nat := 0
  /-- The log in memory is known to be on the disk up to this index. -/
  durable : Nat := 0
  /-- What `durable` becomes when the write completes. -/
  pending : Nat := 0
  /-- The longest prefix that was committed here before a crash. A stored commit index, or a state
  machine that is stored separately, may tell the node of any part of it. -/
  learned : Log := []

/-- A real `AppendEntries` is a `heartbeat` and an `append`, and its response is an `echo` and an
`ack`. Refusals carry nothing but a term, which `raiseTerm` covers. -/
inductive Body
  | requestVote (lastIndex lastTerm : Nat)
  | vote (candidate : NodeId)
  | heartbeat (round : Nat)
  | echo (round : Nat)
  | append (prevIndex prevTerm : Nat) (entries : Log) (commit : Nat)
  | snapshot (log : Log)
  | ack (index : Nat)
  | readIndex (id index : Nat)
deriving DecidableEq

structure Message where
  sender : NodeId
  term : Nat
  body : Body
deriving DecidableEq

/-! ## What a node can do -/

/-- A node counts its own vote and its own copy of the log through messages to itself. -/
inductive Action
  | raiseTerm (term : Nat)
  | stepDown
  | campaign
  | requestVote
  | vote (candidate : NodeId) (lastIndex lastTerm : Nat)
  | sendVote (candidate : NodeId)
  | win (voters : List NodeId)
  | propose (value : Nat) (config : Option Config)
  | sendHeartbeat (round : Nat)
  | follow (leader : NodeId) (round : Nat)
  | sendAppend (prevIndex lastIndex commit : Nat)
  /-- The follower takes the entries up to the index `stop`, since it may lack room for all. -/
  | append (leader : NodeId) (prevIndex prevTerm : Nat) (entries : Log) (commit stop : Nat)
  | ack (index : Nat)
  | commit (index : Nat) (acks : List (NodeId × Nat))
  | sendSnapshot (index : Nat)
  | install (leader : NodeId) (term : Nat) (snapshot : Log)
  | write
  /-- The write reaches the disk as far as `index`, and the node is not told. -/
  | tear (index : Nat)
  | sync
  | restart (commit : Nat)
  | read (id round : Nat)
  | echo (leader : NodeId) (round : Nat)
  | confirm (read : Read) (echoes : List (NodeId × Nat))

/-- An action's preconditions, the node afterwards, and the message that it sends. -/
structure Step where
  rules : List (String × Bool) := []
  node : Node
  send : Option Body := none

def Node.committed (x : Node) : Log := upTo x.log x.commit

/-- Replaces the entries after the index `keep`. Neither the disk nor the write in flight has the
new ones. -/
def Node.replace (x : Node) (keep : Nat) (log : Log) : Node :=
  { x with log, durable := min x.durable keep, pending := min x.pending keep }

variable [Bootstrap]

/-- What happens when the node `n`, whose state is `x`, takes an action. -/
def step (sent : List Message) (n : NodeId) (x : Node) : Action → Step
  -- Elections (§3.4)
  | .raiseTerm term =>
    { rules := [("terms only rise", x.term < term)]
      node := { x with term, vote := none, role := .waiting, verified := 0 } }
  | .stepDown => { node := { x with role := .waiting } }
  | .campaign =>
    { node := { x with term := x.term + 1, vote := some n, role := .candidate, verified := 0 } }
  | .requestVote =>
    { rules := [("the node is a candidate", x.role = .candidate),
        ("the term is durable", x.disk.term = x.term)]
      node := x, send := some (.requestVote x.log.length (lastTerm x.log)) }
  | .vote candidate index term =>
    { rules := [("the request was sent", ⟨candidate, x.term, .requestVote index term⟩ ∈ sent),
        ("one vote per term", x.vote = none),
        ("the candidate's log is up to date", UpToDate index term x.log)]
      node := { x with vote := some candidate } }
  | .sendVote candidate =>
    { rules := [("the vote is durable", x.disk.term = x.term ∧ x.disk.vote = some candidate)]
      node := x, send := some (.vote candidate) }
  | .win voters =>
    { rules := [("the node is a candidate", x.role = .candidate),
        ("the term is durable", x.disk.term = x.term),
        ("the votes were sent", ∀ m ∈ voters, ⟨m, x.term, .vote n⟩ ∈ sent),
        ("a quorum has voted", (config x.log).quorum voters)]
      node := { x with role := .leader, reads := [] } }
  -- Replication (§3.5) and membership (§4). A leader sends entries before they are durable.
  | .propose value next =>
    let keepsConfig := next = none ∨ (x.log = [] ∧ next = some Bootstrap.config)
    { rules := [("the node is leader", x.role = .leader),
        ("a change waits for a commit in this term", keepsConfig ∨ lastTerm x.committed = x.term),
        ("a change waits until the previous one is committed",
          keepsConfig ∨ ∀ e ∈ after x.log x.commit, e.config = none),
        ("voters change through a joint configuration", next.all (config x.log).mayBecome)]
      node := { x with log := ⟨x.term, value, next⟩ :: x.log } }
  | .sendHeartbeat round =>
    { rules := [("the node is leader", x.role = .leader)]
      node := x, send := some (.heartbeat round) }
  | .follow leader round =>
    { rules := [("the heartbeat was sent", ⟨leader, x.term, .heartbeat round⟩ ∈ sent)]
      node := { x with role := .follower } }
  | .sendAppend prev last commit =>
    { rules := [("the node is leader", x.role = .leader),
        ("the entries are in the log", prev ≤ last ∧ last ≤ x.log.length),
        ("the commit index is not overstated", commit ≤ x.commit)]
      node := x
      send := some
        (.append prev (lastTerm (upTo x.log prev)) (after (upTo x.log last) prev) commit) }
  | .append leader prev prevTerm entries commit stop =>
    let offered := entries ++ upTo x.log prev
    let keep := shared x.log offered
    let y := if keep = offered.length then x else x.replace keep (upTo offered stop)
    { rules := [("the node is a follower", x.role = .follower),
        ("the entries were sent", ⟨leader, x.term, .append prev prevTerm entries commit⟩ ∈ sent),
        ("the previous entry matches", Has x.log prev prevTerm),
        ("matching entries stay", keep ≤ stop ∧ stop ≤ offered.length),
        ("committed entries stay", keep = offered.length ∨ x.commit ≤ keep)]
      node := { y with verified := max x.verified stop, commit := max x.commit (min commit stop) } }
  | .ack index =>
    { rules := [("the entries match the leader's", x.role = .leader ∨ index ≤ x.verified),
        ("the term is durable", x.disk.term = x.term),
        ("the entries are durable", index ≤ x.durable)]
      node := x, send := some (.ack index) }
  | .commit index acks =>
    { rules := [("the node is leader", x.role = .leader),
        ("the commit index rises", x.commit < index),
        ("the entry is of this term", Has x.log index x.term),
        ("the acknowledgements were sent",
          ∀ a ∈ acks, index ≤ a.2 ∧ ⟨a.1, x.term, .ack a.2⟩ ∈ sent),
        ("a quorum has acknowledged", (config x.log).quorum (acks.map (·.1)))]
      node := { x with commit := index } }
  -- Snapshots (§5). Storing one takes time, so its sender may be the leader of an earlier term.
  | .sendSnapshot index =>
    { rules := [("the node is leader", x.role = .leader),
        ("the snapshot is committed", index ≤ x.commit)]
      node := x, send := some (.snapshot (upTo x.log index)) }
  | .install leader term log =>
    let y := if Has x.log log.length (lastTerm log) then x else
      { x.replace (shared x.log log) log with
        role := if x.role = .follower then .follower else .waiting }
    { rules := [("the node is not leader", x.role ≠ .leader),
        ("the snapshot was sent", term ≤ x.term ∧ ⟨leader, term, .snapshot log⟩ ∈ sent)]
      node := { y with commit := max x.commit log.length
                       verified := if x.role = .follower then max x.verified log.length else 0 } }
  -- Storage (§3.8). A crash is the time before a `restart`.
  | .write =>
    { node := { x with write := x.toStore, writeAfter := x.durable, pending := x.log.length } }
  | .tear index =>
    { rules := [("a torn write keeps what it does not replace", x.writeAfter ≤ index)]
      node := { x with disk := { x.write with log := upTo x.write.log index } } }
  | .sync =>
    { node := { x with disk := x.write, writeAfter := x.write.log.length, durable := x.pending } }
  | .restart commit =>
    let learned := if x.learned.length < x.commit then x.committed else x.learned
    let last := x.disk.log.length
    { rules := [("the entries were committed before the crash",
        commit ≤ last ∧ upTo x.disk.log commit <:+ learned)]
      node := { toStore := x.disk, disk := x.disk, write := x.disk, commit, learned
                writeAfter := last, durable := last, pending := last } }
  -- ReadIndex (§6.4). The read may be the leader's own or a follower's.
  | .read id round =>
    { rules := [("the node is leader", x.role = .leader),
        ("a read waits for a commit in this term", lastTerm x.committed = x.term),
        ("the round has not been sent yet", sent.all fun m =>
          match m.body with | .heartbeat r => m.term = x.term → r < round | _ => true)]
      node := { x with reads := ⟨id, round, x.commit⟩ :: x.reads } }
  | .echo leader round =>
    { rules := [("the heartbeat was sent", ⟨leader, x.term, .heartbeat round⟩ ∈ sent)]
      node := x, send := some (.echo round) }
  | .confirm read echoes =>
    { rules := [("the node is leader", x.role = .leader),
        ("the read is pending", read ∈ x.reads),
        ("the answers were sent", ∀ a ∈ echoes, read.round ≤ a.2 ∧ ⟨a.1, x.term, .echo a.2⟩ ∈ sent),
        ("a quorum has answered", (config x.log).quorum (n :: echoes.map (·.1)))]
      node := { x with reads := x.reads.erase read }, send := some (.readIndex read.id read.index) }

/-! ## The cluster -/

structure State where
  nodes : List (NodeId × Node) := []
  sent : List Message := []

/-- There is a node for every number. It is empty until it takes a step. -/
def State.node (s : State) (n : NodeId) : Node := (s.nodes.lookup n).getD {}

def State.step (s : State) (n : NodeId) (a : Action) : Step := Raft.step s.sent n (s.node n) a

/-- The names of the preconditions that do not hold. -/
def Step.broken (r : Step) : List String := (r.rules.filter (!·.2)).map (·.1)

def State.apply (s : State) (n : NodeId) (r : Step) : State :=
  { nodes := (n, r.node) :: s.nodes.filter (·.1 != n)
    sent := match r.send with | some body => ⟨n, r.node.term, body⟩ :: s.sent | none => s.sent }

/-- `Leads s t`: zero or more allowed steps lead from `s` to `t`. -/
inductive Leads (s : State) : State → Prop
  | refl : Leads s s
  | step {t} (n a) : Leads s t → (t.step n a).broken = [] → Leads s (t.apply n (t.step n a))

abbrev Reachable (s : State) : Prop := Leads {} s

end Raft
