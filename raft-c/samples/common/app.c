/* The application, and the only file that you change: a counter that every board raises. */
#include <stdio.h>

#include "node.h"
#include "port.h"

typedef struct {
    uint32_t count;
    uint32_t history; /* A hash of which board has raised the counter when. */
} counter;

/* It runs on every board, also again after a restart, so it only changes the state. */
uint32_t quorate_app_apply(void *state, const void *command, size_t len) {
    counter *it = state;
    if (len == 1) {
        it->count++;
        it->history = it->history * 31 + *(const uint8_t *)command;
    }
    return it->count;
}

void app_show(const void *state) {
    const counter *it = state;
    if (it) {
        printf("count %lu, history %08lx\n", (unsigned long)it->count, (unsigned long)it->history);
    } else {
        printf("the outputs are at their safe level\n");
    }
}

void app_done(int result, uint32_t answer) {
    if (result == QUORATE_OK) {
        printf("acknowledged %lu\n", (unsigned long)answer);
    } else {
        printf("no answer: %s\n", quorate_strerror(result));
    }
}

/* Every board writes every command to its flash, and one a second from each would wear that out in
 * two weeks. So a chip keeps this pace only for a minute. On Linux, the flash is a file. */
#define QUICK_COMMANDS 60
#define QUICK_PAUSE_MS 1000
#ifdef __linux__
#define LATER_PAUSE_MS QUICK_PAUSE_MS
#else
#define LATER_PAUSE_MS (15 * 60 * 1000)
#endif

void app_run(uint8_t id) {
    for (uint32_t commands = 1;; commands++) {
        node_execute(&id, sizeof id);
        if (commands == QUICK_COMMANDS && LATER_PAUSE_MS != QUICK_PAUSE_MS)
            printf("to spare the flash, this board now counts every %d minutes\n", LATER_PAUSE_MS / 60000);
        port_sleep_ms(commands < QUICK_COMMANDS ? QUICK_PAUSE_MS : LATER_PAUSE_MS);
    }
}
