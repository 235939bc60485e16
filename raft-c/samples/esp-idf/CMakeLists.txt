cmake_minimum_required(VERSION 3.16)

# In your own project, this is the folder raft-c of your checkout of Quorate.
get_filename_component(EXTRA_COMPONENT_DIRS ${CMAKE_CURRENT_LIST_DIR}/../.. ABSOLUTE)
set(COMPONENTS main)
include($ENV{IDF_PATH}/tools/cmake/project.cmake)
project(counter)
