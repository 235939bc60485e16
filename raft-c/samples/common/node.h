/* Between the application and the task that owns the node. */
#ifndef NODE_H
#define NODE_H

#include <stdbool.h>

#include "quorate.h"

/* Opens the flash and the link, and starts the tasks. Prints why if it returns false. */
bool node_start(uint8_t id);
/* Queues a command, from any task. After true, app_done is called once for it. */
bool node_execute(const void *command, size_t len);

/* The application defines these. The node's task calls the first two, so they must not wait. */

/* Sets the outputs from a state that is current, or to their safe level if `state` is NULL. */
void app_show(const void *state);
/* The result of a command. One is in flight at a time, and another ends in QUORATE_ERR_BUSY. */
void app_done(int result, uint32_t answer);
/* The main task, once the node has started. */
void app_run(uint8_t id);

#endif
