# It needs the user's cargo. The step has built the library in CARGO_DIR, with the sanitizers.
@online
@page docs/c.md
@save main.c on_done
@save CMakeLists.txt add_subdirectory
@replace cmake -B build => cmake -B build -DQUORATE_CARGO_DIR="$CARGO_DIR"
@run cmake --build
prints 'the sums are 6, 6 and 6' build/sum
