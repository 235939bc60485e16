"""The ESP32-C3. Espressif's ROM, bootloader and Wi-Fi libraries run on it unchanged.

A register has the name that the crate esp32c3 0.34 gives it, behind that of its peripheral, unless
a comment names another source. That crate is generated from Espressif's description of the chip.
"Undocumented" marks what Espressif does not describe. Such a model only does what the ROM or the
libraries wait for.
"""
