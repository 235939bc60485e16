import Paxos.Runs
