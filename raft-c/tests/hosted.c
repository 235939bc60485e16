/* The tests on a host. Without FUZZING, an argument is the number of random histories. */
#include <stdio.h>
#include <stdlib.h>

#include "boards.h"

void fail(const char *why) {
    fprintf(stderr, "failed at %llu us: %s\n", (unsigned long long)now_us, why);
    abort();
}

void print(const char *name, uint32_t value) { fprintf(stderr, "%s: %u\n", name, (unsigned)value); }

#ifdef FUZZING
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len) {
    is_reentering = true;
    history(data, len);
    return 0;
}
#else
int main(int count, char **arguments) {
    cases();
    random_histories(count > 1 ? (uint32_t)atoi(arguments[1]) : 40);
    return 0;
}
#endif
