/* One build of the library as a shared object, so that updates.c can run two side by side. */
#include "quorate.h"

const uint32_t firmware_sizes = QUORATE_SIZES;
/* This makes the linker take the library, whose functions are all in one object file. */
const char *(*const firmware_anchor)(int) = quorate_strerror;
