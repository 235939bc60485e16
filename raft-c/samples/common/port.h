/* What node.c needs from a system, besides BSD sockets and printf. */
#ifndef PORT_H
#define PORT_H

#include <stdbool.h>

#include "quorate.h"

#ifdef ESP_PLATFORM
#include "sdkconfig.h"
#endif

/* The library takes up to 5 KB and two copies of the state. The rest is for printf and sendto. */
#define NODE_STACK_BYTES (8192 + 2 * QUORATE_STATE_BYTES)
#define RECEIVER_STACK_BYTES (3072 + QUORATE_FRAME_BYTES)
/* The queue holds what arrives during an erase. */
#define QUEUE_LENGTH 16

/* A frame, or a command if `from` is QUORATE_NOBODY. */
typedef struct {
    uint8_t from;
    uint16_t len;
    uint8_t bytes[QUORATE_FRAME_BYTES];
} node_input;

/* The journal's partition, as its driver describes it. */
typedef struct {
    uint32_t bytes, sector_bytes, word_bytes;
} port_flash;

/* Opens the partition, and brings the network up with this address, in network byte order. */
bool port_open(uint8_t id, uint32_t address, port_flash *flash);
/* The callbacks of quorate_config, with offsets from the start of the partition. */
int port_read(void *context, uint32_t at, void *to, size_t len);
int port_write(void *context, uint32_t at, const void *from, size_t len);
int port_erase(void *context, uint32_t at, size_t len);
/* From a true random number generator. Zero if that has failed. */
uint64_t port_entropy(void);

/* Makes the queue, and starts both tasks. Both go before the application's, and the receiver first. */
bool port_spawn(void (*node)(void *), void (*receiver)(void *));
/* Does not wait, and returns false if the queue is full. */
bool port_put(const node_input *input);
/* Waits for an input, at least for this long. */
bool port_take(node_input *input, uint32_t millis);
/* Only the node's task calls it, at least once an hour. */
uint64_t port_now_us(void);
void port_sleep_ms(uint32_t millis);

#endif
