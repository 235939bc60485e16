# The C tests. `cargo xtask c-api` runs them on the host, and `cargo xtask boards` in QEMU.
cmake_minimum_required(VERSION 3.16)
project(quorate_tests C)

if(CMAKE_CROSSCOMPILING)
  # A later firmware, on a link that needs fragments.
  set(QUORATE_STATE_BYTES 24)
  set(QUORATE_STATE_VERSION 1)
  set(QUORATE_MTU_BYTES 48)
else()
  # As in docs/c.md, so that one build of the library serves both.
  set(QUORATE_STATE_BYTES 16)
endif()
add_subdirectory(.. quorate)

add_compile_options(-std=c99 -O1 -g -Wall -Wextra -Wpedantic -Werror -Wa,-I${CMAKE_CURRENT_LIST_DIR})
link_libraries(quorate)
if(CMAKE_CROSSCOMPILING)
  add_executable(cases boards.c history.c cases.c qemu.c)
  target_link_options(cases PRIVATE -nostdlib
                      LINKER:--gc-sections,--section-start=.vectors=0,-u,vectors,-e,reset,-z,noexecstack)
else()
  add_executable(cases boards.c history.c cases.c hosted.c)
  find_library(FUZZER Fuzzer PATHS ${FUZZER_DIR})
  if(FUZZER)
    add_executable(fuzz boards.c history.c hosted.c)
    target_compile_definitions(fuzz PRIVATE FUZZING)
    target_link_libraries(fuzz ${FUZZER} stdc++)
  endif()
endif()
