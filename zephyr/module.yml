name: quorate
build:
  cmake: raft-c
  kconfig: raft-c/Kconfig
