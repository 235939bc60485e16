/-!
# Multi-Paxos with flexible quorums, as `paxos_core::multi::Multi` runs it

One epoch, so the members are fixed. The network keeps every message for ever, and a step may use
any of them or none: that covers loss, duplication and reordering. A crash loses all that is not on
disk. Compaction is no step, because a member here may report any range of slots.

Four things differ from "Paxos Made Simple", as they do in the code:
* A candidate adopts the votes that it is told, and may later report them as its own.
* A promise may report votes that are not durable yet, and may take several messages.
* A member acknowledges a slot that it knows to be chosen, without voting in it.
* A leader may propose a chosen value again without phase 1, for a member that lags.
-/

namespace Paxos

abbrev Node := Nat
abbrev Slot := Nat
/-- Zero is no ballot. -/
abbrev Ballot := Nat
/-- Zero is the no-op. -/
abbrev Value := Nat

structure Config where
  /-- The only member that may use a ballot. -/
  owner : Ballot → Node
  phase1 : List Node → Bool
  phase2 : List Node → Bool

/-- All that the theorems assume of the quorums [Howard16]. -/
def Config.Intersect (c : Config) : Prop :=
  ∀ a b, c.phase1 a → c.phase2 b → ∃ n, n ∈ a ∧ n ∈ b

/-- A vote, or the proposal that asks for it (phase 2a). -/
structure Vote where
  slot : Slot
  ballot : Ballot
  value : Value
deriving DecidableEq

/-- There is a vote in this slot, of this ballot or a higher one. -/
abbrev Has (votes : List Vote) (slot : Slot) (ballot : Ballot) : Prop :=
  ∃ x ∈ votes, x.slot = slot ∧ ballot ≤ x.ballot

/-- What a member stores. Of its votes in one slot, only the highest matters. -/
structure Store where
  promised : Ballot := 0
  votes : List Vote := []
  /-- The values that it knows to be chosen, from slot 0 on. -/
  log : List Value := []

/-- Phase 1b: the votes in the slots from `first` on, and before `stop` if there is one. -/
structure Promise where
  node : Node
  ballot : Ballot
  first : Slot
  stop : Option Slot
  votes : List Vote

abbrev Within (first : Slot) (stop : Option Slot) (slot : Slot) : Prop :=
  first ≤ slot ∧ ∀ e ∈ stop, slot < e

/-- Phase 2b, for all slots before `stop` and some after it. -/
structure Ack where
  node : Node
  ballot : Ballot
  stop : Slot
  beyond : List Slot

inductive Role | follower | candidate | leader
deriving DecidableEq

structure Member where
  memory : Store := {}
  /-- The latest write that has begun. -/
  writing : Store := {}
  disk : Store := {}
  role : Role := .follower
  /-- On a candidate: the slot before which it has a member's votes. -/
  next : Node → Slot := fun _ => 0
  /-- On a candidate: the members whose votes it has in full. -/
  promisers : List Node := []

structure State where
  member : Node → Member := fun _ => {}
  requests : List Value := []
  promises : List Promise := []
  proposals : List Vote := []
  acks : List Ack := []
  /-- `(b, k)`: the leader of `b` has said that its proposals before slot `k` are chosen. -/
  notices : List (Ballot × Slot) := []
  snapshots : List (List Value) := []
  /-- History, which no step reads: all that `choose` has found to be chosen. -/
  decisions : List (Slot × Value) := []

inductive Action
  /-- A client sends a command. -/
  | request (value : Value)
  /-- Promises a ballot, on any message that carries it. -/
  | follow (ballot : Ballot)
  | campaign (ballot : Ballot)
  | resign
  | promise (first : Slot) (stop : Option Slot)
  /-- Receives the promise at this position of the network. A candidate sends itself one too. -/
  | collect (position : Nat)
  | lead
  | propose (slot : Slot) (value : Value)
  /-- Proposes a value of its log again. -/
  | catchUp (slot : Slot) (value : Value)
  | accept (slot : Slot) (value : Value)
  | acknowledge (stop : Slot) (beyond : List Slot)
  /-- Extends its log by counting acknowledgements, its own among them. A leader does, and may
  finish after it has stepped down. -/
  | choose (value : Value)
  | announce
  /-- A follower extends its log on its leader's word. -/
  | learn (value : Value)
  | snapshot (length : Nat)
  | install (log : List Value)
  | write
  | sync
  | crash

abbrev Ack.Covers (a : Ack) (slot : Slot) : Prop := slot < a.stop ∨ slot ∈ a.beyond

def ackers (s : State) (slot : Slot) (ballot : Ballot) : List Node :=
  (s.acks.filter fun a => a.ballot = ballot ∧ a.Covers slot).map (·.node)

/-- What must hold for member `n` to take an action, each condition with its name. -/
def conditions (c : Config) (s : State) (n : Node) (action : Action) : List (String × Bool) :=
  let m := s.member n
  let ballot := m.memory.promised
  let votes := m.memory.votes
  let chosen := m.memory.log.length
  let leads := ("it leads", decide (m.role = .leader))
  let durable := ("its promise is durable", decide (m.disk.promised = ballot))
  match action with
  | .request _ | .resign | .snapshot _ | .write | .sync | .crash => []
  | .follow b => [("the ballot is higher", ballot < b)]
  | .campaign b => [("the ballot is higher", ballot < b), ("the ballot is its own", c.owner b = n)]
  | .promise _ _ => [durable]
  | .collect i => [("it is a candidate", m.role = .candidate),
      ("the promise is for its ballot, and leaves out no slot",
        ∃ p ∈ s.promises[i]?, p.ballot = ballot ∧
          (p.first ≤ max (m.next p.node) chosen ∨ p.node ∈ m.promisers))]
  | .lead => [("it is a candidate", m.role = .candidate), durable,
      ("a phase 1 quorum has reported all its votes", c.phase1 m.promisers)]
  | .propose slot value => [leads, ("the slot is open", chosen ≤ slot ∧ ¬Has votes slot ballot),
      ("the value is that of the highest vote, or else a request or the no-op",
        if Has votes slot 0
        then ∃ x ∈ votes, x.slot = slot ∧ x.value = value ∧ ¬Has votes slot (x.ballot + 1)
        else value = 0 ∨ value ∈ s.requests)]
  | .catchUp slot value => [leads, ("its log has that value", m.memory.log[slot]? = some value)]
  | .accept slot value => [("its leader has proposed that", ⟨slot, ballot, value⟩ ∈ s.proposals)]
  | .acknowledge stop beyond => [durable, ("each slot is in its log, or has a durable vote",
      ∀ slot ∈ List.range stop ++ beyond, slot < chosen ∨ Has m.disk.votes slot ballot)]
  | .choose value => [("it has accepted that in this ballot", ⟨chosen, ballot, value⟩ ∈ votes),
      ("a phase 2 quorum has acknowledged the slot", c.phase2 (ackers s chosen ballot))]
  | .announce => [leads]
  | .learn value => [("it does not lead", m.role ≠ .leader),
      ("it has accepted that in this ballot", ⟨chosen, ballot, value⟩ ∈ votes),
      ("its leader has announced the slot", ∃ x ∈ s.notices, x.1 = ballot ∧ chosen < x.2)]
  | .install log => [("it does not lead", m.role ≠ .leader),
      ("it is a longer snapshot", log ∈ s.snapshots ∧ chosen < log.length)]

def put {α : Type} (f : Nat → α) (k : Nat) (v : α) (x : Nat) : α := if x = k then v else f x

/-- The effect of an action of member `n`. -/
def apply (s : State) (n : Node) (action : Action) : State :=
  let m := s.member n
  let ballot := m.memory.promised
  let votes := m.memory.votes
  let log := m.memory.log
  let set (m : Member) : State := { s with member := put s.member n m }
  let keep (memory : Store) : State := set { m with memory }
  match action with
  | .request value => { s with requests := value :: s.requests }
  | .follow b => set { m with memory.promised := b, role := .follower }
  | .campaign b =>
    set { m with memory.promised := b, role := .candidate, next := fun _ => 0, promisers := [] }
  | .resign => set { m with role := .follower }
  | .promise first stop =>
    let reported := votes.filter fun x => Within first stop x.slot
    { s with promises := s.promises ++ [⟨n, ballot, first, stop, reported⟩] }
  | .collect i => match s.promises[i]? with
    | none => s
    | some p =>
      let higher := p.votes.filter fun x => log.length ≤ x.slot ∧ ¬Has votes x.slot x.ballot
      set { m with
        memory.votes := higher ++ votes
        next := put m.next p.node (p.stop.getD 0)
        promisers := if p.stop = none then p.node :: m.promisers else m.promisers }
  | .lead => set { m with role := .leader }
  | .propose slot value =>
    { keep { m.memory with votes := ⟨slot, ballot, value⟩ :: votes } with
      proposals := ⟨slot, ballot, value⟩ :: s.proposals }
  | .catchUp slot value => { s with proposals := ⟨slot, ballot, value⟩ :: s.proposals }
  | .accept slot value => keep { m.memory with votes := ⟨slot, ballot, value⟩ :: votes }
  | .acknowledge stop beyond => { s with acks := ⟨n, ballot, stop, beyond⟩ :: s.acks }
  | .choose value =>
    { keep { m.memory with log := log ++ [value] } with
      decisions := (log.length, value) :: s.decisions }
  | .announce => { s with notices := (ballot, log.length) :: s.notices }
  | .learn value => keep { m.memory with log := log ++ [value] }
  | .snapshot length => { s with snapshots := log.take length :: s.snapshots }
  | .install log => keep { m.memory with log }
  | .write => set { m with writing := m.memory }
  | .sync => set { m with disk := m.writing }
  | .crash => set { m with memory := m.disk, writing := m.disk, role := .follower }

/-- The next state, or the name of a condition that fails. The theorems are about this function,
and the trace checker runs it. -/
def step (c : Config) (s : State) (n : Node) (action : Action) : Except String State :=
  match (conditions c s n action).find? (!·.2) with
  | some (name, _) => .error name
  | none => .ok (apply s n action)

/-- Some steps lead from the first state to the second. -/
inductive Leads (c : Config) : State → State → Prop
  | refl {s} : Leads c s s
  | step {s t u n action} : Leads c s t → step c t n action = .ok u → Leads c s u

end Paxos
