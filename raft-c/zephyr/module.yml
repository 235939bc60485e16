name: quorate
build:
  cmake: .
  kconfig: Kconfig
