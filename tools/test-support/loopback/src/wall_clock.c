/* A preloaded library that puts the wall clock CLOCK_AHEAD_SECONDS ahead, for as long as the file
 * CLOCK_WRONG_WHILE exists. */

#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
    __typeof__(&clock_gettime) next = dlsym(RTLD_NEXT, "clock_gettime");
    int result = next(clock, time), error = errno;
    if (!result && clock == CLOCK_REALTIME && !access(getenv("CLOCK_WRONG_WHILE"), F_OK)) {
        time->tv_sec += atol(getenv("CLOCK_AHEAD_SECONDS"));
    }
    errno = error;
    return result;
}
