/* Board 1 of the group in src/tests/mixed.rs, whose other members are written in Rust. The test
 * loads this file as a shared object, and passes in the library's functions and the link. */
#include <string.h>

#include "quorate.h"

typedef struct {
    __typeof__(quorate_init) *init;
    __typeof__(quorate_poll) *poll;
    __typeof__(quorate_receive) *receive;
    __typeof__(quorate_execute) *execute;
    __typeof__(quorate_cancel) *cancel;
    __typeof__(quorate_status) *status;
    __typeof__(quorate_deinit) *deinit;
    int (*send)(void *, uint8_t to, const void *frame, size_t len);
} imports;

static imports api;
static quorate_node node, copy;
static uint8_t flash[4 * 4096];
static int answer, reentry;

static int leader_of(quorate_node *it) {
    quorate_info info;
    int result = api.status(it, &info, sizeof info);
    return result ? result : info.is_voter ? info.leader : QUORATE_NOBODY;
}

static int on_read(void *context, uint32_t at, void *to, size_t len) {
    reentry = leader_of(context);
    return memcpy(to, flash + at, len), 0;
}

static int on_write(void *context, uint32_t at, const void *from, size_t len) { return memcpy(flash + at, from, len), 0; }
static int on_erase(void *context, uint32_t at, size_t len) { return memset(flash + at, 0xff, len), 0; }
static void on_done(void *context, uint32_t token, int result, uint32_t sum) { answer = result ? result : (int)sum; }

/* Starts as a new board, with an erased flash. */
int member_start(const imports *given, uint64_t entropy) {
    quorate_config config = {
        .sizes = QUORATE_SIZES, .id = 1, .seeds = {1, 2, 3}, .seed_count = 3, .entropy = entropy,
        .flash_end = sizeof flash, .context = &node,
        .read = on_read, .write = on_write, .erase = on_erase, .send = given->send, .done = on_done};
    api = *given;
    api.deinit(&node);
    memset(config.key, 7, sizeof config.key), memset(flash, 0xff, sizeof flash);
    return api.init(&node, sizeof node, &config, sizeof config);
}

int member_step(uint64_t now_us, uint8_t from, const void *frame, size_t len) {
    uint64_t wake_us;
    int result = len ? api.receive(&node, from, frame, len) : QUORATE_OK;
    return result ? result : api.poll(&node, now_us, &wake_us);
}

int member_execute(void) { return answer = 0, api.execute(&node, 1, "C", 1); }
int member_cancel(void) { return api.cancel(&node, 1); }
/* Zero until the call has ended. */
int member_answer(void) { return answer; }
int member_leader(void) { return leader_of(&node); }
int member_leader_of_a_copy(void) { return copy = node, leader_of(&copy); }
int member_leader_in_a_callback(void) { return reentry; }
