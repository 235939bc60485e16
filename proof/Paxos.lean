import Paxos.Runs
import Paxos.Theorems
