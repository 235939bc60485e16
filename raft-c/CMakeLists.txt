# Builds raft-c with cargo, as the target `quorate`. Add this folder with add_subdirectory, as a Zephyr
# module, or as an ESP-IDF component. It stays inside the repository, unless it is the unpacked package.
#
#   QUORATE_STATE_BYTES, ...   the sizes of include/quorate.h; Kconfig sets them where there is one
#   QUORATE_KEY_ROTATION       ON links the code that rotates keys
#   QUORATE_SMALL              ON selects the small build; Kconfig says what it gives up
#   QUORATE_RUST_TARGET        such as thumbv7em-none-eabihf; it must match the C compiler's float ABI
#   QUORATE_CARGO_DIR          cargo's build folder, which only one configuration may use at a time

if(ESP_PLATFORM)
  idf_component_register()
elseif(CMAKE_VERSION VERSION_LESS 3.16)
  message(FATAL_ERROR "Quorate needs CMake 3.16")
endif()
if((ESP_PLATFORM OR DEFINED ZEPHYR_CURRENT_MODULE_DIR) AND NOT CONFIG_QUORATE)
  return()
endif()

# A symbolic link to this folder works, but a copy lacks the other crates.
get_filename_component(source ${CMAKE_CURRENT_LIST_DIR} REALPATH)
file(STRINGS ${source}/Cargo.toml needs_repository REGEX "^version.workspace")
if(needs_repository AND NOT EXISTS ${source}/../drivers/raft-driver)
  message(FATAL_ERROR "The folder raft-c needs the rest of Quorate's repository around it. Do not copy it: "
                      "add it where it is, with add_subdirectory, EXTRA_COMPONENT_DIRS or a symbolic link")
endif()

find_program(QUORATE_CARGO cargo)
if(NOT QUORATE_CARGO)
  message(FATAL_ERROR "Quorate needs cargo; install Rust with rustup")
endif()
set(cargo ${QUORATE_CARGO} rustc)
# The parent project may have a variable of this name.
set(target "")
set(float_abi eabi)
if(CONFIG_FP_HARDABI)
  set(float_abi eabihf)
endif()

if(QUORATE_RUST_TARGET)
  set(target ${QUORATE_RUST_TARGET})
elseif(CONFIG_IDF_TARGET_ARCH_XTENSA)
  set(target xtensa-${IDF_TARGET}-none-elf)
  set(cargo ${QUORATE_CARGO} +esp rustc -Zbuild-std=core)
elseif((CONFIG_IDF_TARGET_ARCH_RISCV AND CONFIG_SOC_CPU_HAS_FPU) OR (CONFIG_RISCV_ISA_RV32I
       AND CONFIG_FLOAT_HARD AND NOT CONFIG_CPU_HAS_FPU_DOUBLE_PRECISION))
  set(target riscv32imafc-unknown-none-elf)
elseif(CONFIG_IDF_TARGET_ARCH_RISCV OR (CONFIG_RISCV_ISA_RV32I AND CONFIG_RISCV_ISA_EXT_M
       AND CONFIG_RISCV_ISA_EXT_C AND NOT CONFIG_FLOAT_HARD))
  set(target riscv32imc-unknown-none-elf)
elseif(CONFIG_CPU_CORTEX_M0 OR CONFIG_CPU_CORTEX_M0PLUS)
  set(target thumbv6m-none-eabi)
elseif(CONFIG_CPU_CORTEX_M3)
  set(target thumbv7m-none-eabi)
elseif(CONFIG_CPU_CORTEX_M4 OR CONFIG_CPU_CORTEX_M7)
  set(target thumbv7em-none-${float_abi})
elseif(CONFIG_CPU_CORTEX_M23)
  set(target thumbv8m.base-none-eabi)
elseif(CONFIG_ARMV8_M_MAINLINE)
  set(target thumbv8m.main-none-${float_abi})
elseif(CONFIG_ARCH_POSIX AND NOT CONFIG_64BIT)
  set(target i686-unknown-linux-gnu)
elseif(CONFIG_ARCH_POSIX OR CONFIG_IDF_TARGET_LINUX OR NOT CMAKE_CROSSCOMPILING)
  execute_process(COMMAND rustc --print host-tuple OUTPUT_VARIABLE target OUTPUT_STRIP_TRAILING_WHITESPACE)
endif()
if(NOT target)
  message(FATAL_ERROR "Set QUORATE_RUST_TARGET to your CPU's line in `rustc --print target-list`")
endif()

add_library(quorate INTERFACE)
target_include_directories(quorate INTERFACE ${CMAKE_CURRENT_LIST_DIR}/include)

set(environment CARGO_PROFILE_RELEASE_CODEGEN_UNITS=1 CARGO_PROFILE_RELEASE_PANIC=abort)
if(QUORATE_SMALL OR CONFIG_QUORATE_SMALL)
  # The settings of drivers/raft-driver/small.toml, which an unpacked package of this folder lacks.
  list(APPEND environment QUORATE_SMALL=1 CARGO_PROFILE_RELEASE_OPT_LEVEL=z)
  list(APPEND cargo --config "target.'cfg(target_os = \"none\")'.rustflags=['-Cllvm-args=-inline-threshold=25']")
else()
  list(APPEND environment QUORATE_SMALL=0 CARGO_PROFILE_RELEASE_OPT_LEVEL=s)
endif()
# C cannot call leases or catch-up from storage. The tests keep them, to have full builds.
if(NOT DEFINED ENV{QUORATE_RUNNER_ONLY})
  list(APPEND environment QUORATE_RUNNER_ONLY=1)
endif()
# LTO makes one object of the library. Coverage counters do not link after it, so a build with
# sanitizers takes cargo's whole archive.
set(is_whole ON)
if(NOT "$ENV{RUSTFLAGS}" MATCHES "sanitizer")
  set(is_whole OFF)
  list(APPEND environment CARGO_PROFILE_RELEASE_LTO=fat)
endif()
foreach(size STATE_BYTES STATE_VERSION COMMAND_BYTES WINDOW_BYTES FRAME_BYTES MTU_BYTES MEMBERS
             FLASH_WORD_BYTES FLASH_PAGE_BYTES NODE_BYTES)
  if(DEFINED CONFIG_QUORATE_${size})
    set(QUORATE_${size} ${CONFIG_QUORATE_${size}})
  endif()
  if(DEFINED QUORATE_${size} AND NOT "${size}=${QUORATE_${size}}" STREQUAL "NODE_BYTES=0")
    # Cargo needs a decimal number.
    math(EXPR value "${QUORATE_${size}}")
    list(APPEND environment QUORATE_${size}=${value})
    target_compile_definitions(quorate INTERFACE QUORATE_${size}=${value})
  endif()
endforeach()
if(QUORATE_KEY_ROTATION OR CONFIG_QUORATE_KEY_ROTATION)
  list(APPEND environment QUORATE_KEY_ROTATION=1)
  target_compile_definitions(quorate INTERFACE QUORATE_KEY_ROTATION=1)
endif()

if(NOT QUORATE_CARGO_DIR)
  set(QUORATE_CARGO_DIR ${CMAKE_CURRENT_BINARY_DIR}/cargo)
endif()
# Cargo and the linker run in different folders.
get_filename_component(QUORATE_CARGO_DIR ${QUORATE_CARGO_DIR} ABSOLUTE BASE_DIR ${CMAKE_BINARY_DIR})
set(archive ${QUORATE_CARGO_DIR}/${target}/release/libraft_c.a)
set(library ${CMAKE_CURRENT_BINARY_DIR}/libquorate.a)
# It always runs, because only cargo knows what is out of date.
add_custom_target(quorate_cargo
  COMMAND ${CMAKE_COMMAND} -E env ${environment}
          ${cargo} --release --locked --features standalone --crate-type staticlib
          --target ${target} --target-dir ${QUORATE_CARGO_DIR}
  COMMAND ${CMAKE_COMMAND} -E chdir ${CMAKE_CURRENT_BINARY_DIR}
          ${CMAKE_COMMAND} -DAR=${CMAKE_AR} -DOBJCOPY=${CMAKE_OBJCOPY} -DRUST_TARGET=${target}
          -DIS_WHOLE=${is_whole} -DFROM=${archive} -DTO=${library} -P ${source}/archive.cmake
  WORKING_DIRECTORY ${source}
  BYPRODUCTS ${archive} ${library}
  USES_TERMINAL VERBATIM)
add_dependencies(quorate quorate_cargo)
target_link_libraries(quorate INTERFACE ${library})
if(ESP_PLATFORM)
  # The linker must take the program's functions even if they come before the library.
  target_link_libraries(${COMPONENT_LIB} INTERFACE quorate
                        "-u quorate_app_apply" "-u quorate_app_command_version"
                        "-u quorate_app_upgrade" "-u quorate_app_downgrade")
elseif(DEFINED ZEPHYR_CURRENT_MODULE_DIR)
  zephyr_link_libraries(quorate)
elseif(target MATCHES linux)
  target_link_libraries(quorate INTERFACE pthread dl m)
endif()
