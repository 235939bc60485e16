version: "0.10.0"
description: Raft for firmware, with storage, encryption and rejoining
license: MIT OR Apache-2.0
dependencies:
  idf: ">=5.0"
