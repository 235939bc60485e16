/* The tests on a host. The arguments are the first seed and the number of random histories, or with
 * UPDATES the files of two firmwares. */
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
#ifndef UPDATES
static void a_read_may_end_in_an_election(void) { random_histories(20158, 1); }
#endif

int main(int count, char **arguments) {
    CHECK(count == 3);
#ifdef UPDATES
    updates(arguments[1], arguments[2]);
#else
    cases();
    random_histories((uint32_t)atol(arguments[1]), (uint32_t)atol(arguments[2]));
    a_read_may_end_in_an_election();
#endif
    return 0;
}
#endif
