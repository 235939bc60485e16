# The sample on FreeRTOS's POSIX port. For a board, change the port, FreeRTOSConfig.h and main.c.
cmake_minimum_required(VERSION 3.16)
project(counter C)

# ../common/Kconfig describes them.
set(SAMPLE_BOARDS 3 CACHE STRING "Boards in the group")
set(SAMPLE_KEY "" CACHE STRING "The group's key, from `openssl rand -hex 32`")
set(SAMPLE_ADDRESS 127.0.0.1 CACHE STRING "The IPv4 address of board 1")
set(SAMPLE_PORT 7100 CACHE STRING "The UDP port")

if(NOT EXISTS "$ENV{FREERTOS_PATH}/tasks.c")
  message(FATAL_ERROR "Set the environment variable FREERTOS_PATH to a checkout of FreeRTOS-Kernel 11")
endif()
add_library(freertos_config INTERFACE)
target_include_directories(freertos_config INTERFACE ${CMAKE_CURRENT_LIST_DIR})
set(FREERTOS_PORT GCC_POSIX CACHE STRING "")
set(FREERTOS_HEAP 3 CACHE STRING "")
add_subdirectory($ENV{FREERTOS_PATH} freertos)
add_subdirectory(../.. quorate)

add_executable(counter main.c ../common/app.c ../common/freertos.c ../common/node.c)
target_include_directories(counter PRIVATE ../common)
target_compile_options(counter PRIVATE -Wall -Wextra)
target_compile_definitions(counter PRIVATE
  CONFIG_SAMPLE_BOARDS=${SAMPLE_BOARDS} CONFIG_SAMPLE_KEY="${SAMPLE_KEY}"
  CONFIG_SAMPLE_ADDRESS="${SAMPLE_ADDRESS}" CONFIG_SAMPLE_PORT=${SAMPLE_PORT})
target_link_libraries(counter freertos_kernel quorate)
