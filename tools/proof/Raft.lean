import Raft.Runs
import Raft.Theorems
