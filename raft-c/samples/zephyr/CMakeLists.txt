cmake_minimum_required(VERSION 3.20)

# A project that has Quorate in its west manifest does not need these two lines.
get_filename_component(quorate_root ${CMAKE_CURRENT_LIST_DIR}/../../.. ABSOLUTE)
list(APPEND EXTRA_ZEPHYR_MODULES ${quorate_root})
find_package(Zephyr REQUIRED HINTS $ENV{ZEPHYR_BASE})
project(counter)

target_sources(app PRIVATE main.c ../common/app.c ../common/node.c)
target_include_directories(app PRIVATE ../common)
