#include "boards.h"

enum { QUEUE = 256, COMMANDS_MAX = 4096, REFUSED = -1 };

board boards[BOARDS];
uint64_t now_us;
uint8_t loss;
bool is_reentering, is_command_new;
enum bug conversion_bug;
uint32_t acknowledged;
struct reached reached;

static struct {
    uint8_t from, to, bytes[QUORATE_MTU_BYTES];
    size_t len;
} queue[QUEUE];
static uint32_t head, tail, chance, commands, tokens;
/* The command at each position of the log, and the position of each command. */
static int32_t log_[COMMANDS_MAX], positions[COMMANDS_MAX];
static board *polled;

uint32_t draw(void) {
    chance = chance * 1664525 + 1013904223;
    return chance >> 8;
}

/* Tries one function from a callback. In `done`, the first two are allowed. */
static void reenter(uint32_t first) {
    if (!is_reentering) return;
    quorate_node *node = &polled->node;
    union { uint64_t word; quorate_info info; quorate_event event; } out = {0};
    int result;
    switch (first + draw() % (16 - first)) {
    case 0: result = quorate_peek(node, &out, 1); break;
    case 1: result = quorate_status(node, &out.info, sizeof(quorate_info)); break;
    case 2: result = quorate_init(node, sizeof *node, &polled->config, sizeof(quorate_config)); break;
    case 3: result = quorate_poll(node, now_us, &out.word); break;
    case 4: result = quorate_receive(node, 1, &out, 1); break;
    case 5: result = quorate_execute(node, 0, &out, 1); break;
    case 6: result = quorate_read(node, 0); break;
    case 7: result = quorate_remove_member(node, 0, 1); break;
    case 8: result = quorate_transfer_leadership(node, 0); break;
    case 9: result = quorate_cancel(node, polled->calls[0].token); break;
    case 10: result = quorate_next_any_event(node, &out.event); break;
    case 11: result = quorate_forget(node); break;
    case 12: result = quorate_confirm_update(node); break;
    case 13: result = quorate_retire_old_key(node); break;
    case 14: result = quorate_stop_comparing(node); break;
    default: result = quorate_deinit(node); break;
    }
    CHECK(result == QUORATE_ERR_IN_CALLBACK);
    reached.reentries++;
}

static bool is_new(const void *command, size_t len) { return len >= 8 && ((const uint32_t *)command)[1] == NEW_COMMAND; }

uint8_t quorate_app_command_version(const void *command, size_t len) {
    reenter(0);
    return is_new(command, len);
}

/* All boards apply the same commands in the same order, each once, and none that was refused. */
uint32_t quorate_app_apply(void *bytes, const void *command, size_t len) {
    state *it = bytes;
    reenter(0);
    CHECK((uintptr_t)bytes % 8 == 0 && (uintptr_t)command % 8 == 0);
    int32_t id = *(const int32_t *)command, position = (int32_t)++it->count;
    CHECK(len >= sizeof id && id > 0 && id < COMMANDS_MAX && position < COMMANDS_MAX);
    CHECK(log_[position] == 0 || log_[position] == id);
    CHECK(positions[id] == 0 || positions[id] == position);
    log_[position] = id, positions[id] = position;
    for (size_t at = 0; at < len; at++) it->hash = it->hash * 31 + ((const uint8_t *)command)[at];
    it->hash += polled->reads_sensor;
    if (is_new(command, len)) ((next_state *)bytes)->new_commands++;
    return it->count;
}

int quorate_app_upgrade(void *bytes, uint8_t version, const void *old, size_t len) {
    reenter(0);
    CHECK(version == 0 && len == sizeof(state));
    if (conversion_bug != NO_COPY) __builtin_memcpy(bytes, old, len);
    reached.upgrades++;
    return 0;
}

size_t quorate_app_downgrade(const void *bytes, uint8_t *version, void *old) {
    reenter(0);
    *(state *)old = ((const next_state *)bytes)->old;
    if (conversion_bug != NO_VERSION) *version = 0;
    return conversion_bug == NO_DOWNGRADE ? 0 : conversion_bug == NEW_SIZE ? QUORATE_STATE_BYTES : sizeof(state);
}

static uint8_t *flash_at(board *it, uint32_t at, size_t len, size_t unit) {
    reenter(0);
    CHECK(it == polled && at >= FLASH_START && at + len <= FLASH_START + FLASH_BYTES);
    CHECK(at % unit == 0 && len % unit == 0);
    return it->has_lost_power || it->is_flash_broken ? NULL : it->flash + (at - FLASH_START);
}

/* How much of a write or an erase happens. */
static size_t before_cut(board *it, size_t len) {
    it->has_lost_power = it->cut_after > 0 && --it->cut_after == 0;
    return it->has_lost_power ? draw() % (len + 1) : len;
}

static int on_read(void *it, uint32_t at, void *to, size_t len) {
    uint8_t *flash = flash_at(it, at, len, 1);
    if (flash) __builtin_memcpy(to, flash, len);
    return !flash;
}

static int on_write(void *it, uint32_t at, const void *from, size_t len) {
    uint8_t *flash = flash_at(it, at, len, QUORATE_FLASH_WORD_BYTES);
    if (!flash) return 1;
    for (size_t left = before_cut(it, len); left-- > 0;) flash[left] &= ((const uint8_t *)from)[left];
    return polled->has_lost_power;
}

static int on_erase(void *it, uint32_t at, size_t len) {
    uint8_t *flash = flash_at(it, at, len, QUORATE_FLASH_PAGE_BYTES);
    if (flash && polled->has_large_sectors) flash -= at % (2 * len), len *= 2;
    if (flash) __builtin_memset(flash, 0xff, before_cut(it, len));
    return !flash || polled->has_lost_power;
}

static int on_send(void *it, uint8_t to, const void *frame, size_t len) {
    reenter(0);
    CHECK(it == polled && len <= QUORATE_MTU_BYTES && to >= 1 && to <= 2 * BOARDS);
    if (polled->has_lost_power || tail - head == QUEUE) return 1;
    if (draw() % 256 < loss || polled->is_mute) return reached.lost++, 0;
    uint32_t at = tail++ % QUEUE;
    queue[at].from = polled->config.id, queue[at].to = to, queue[at].len = len;
    __builtin_memcpy(queue[at].bytes, frame, len);
    return 0;
}

/* Each call ends once. An answer is the command's position, and a read misses no earlier answer. */
static void on_done(void *context, uint32_t token, int result, uint32_t answer) {
    board *it = context;
    call *ended = &it->calls[it->calls[1].token == token];
    reenter(2);
    CHECK(it == polled && ended->token == token);
    ended->token = 0, it->result = result;
    if (it->has_lost_power) return;
    if (result == QUORATE_ERR_UNKNOWN) {
        reached.unknown++;
    } else if (ended->command && result != QUORATE_OK) {
        CHECK(positions[ended->command] == 0);
        positions[ended->command] = REFUSED;
    } else if (ended->command) {
        CHECK(positions[ended->command] == (int32_t)answer && answer > ended->count_min);
        if (answer > acknowledged) acknowledged = answer;
        reached.commands++;
    } else if (ended->is_read && result == QUORATE_OK) {
        state seen;
        CHECK(quorate_peek(&it->node, &seen, sizeof seen) == 0 && seen.count >= ended->count_min);
        /* A read may end after an election has begun, and no board is current then. */
        CHECK(status(it).is_current == (status(it).leader != QUORATE_NOBODY));
        reached.reads++;
    }
}

void switch_on(board *it) {
    it->config.entropy = (uint64_t)draw() << 32 | draw() | 1;
    CHECK(quorate_init(&it->node, sizeof it->node, &it->config, sizeof(quorate_config)) == QUORATE_OK);
    it->is_on = true, it->has_lost_power = false;
    it->wake_us = it->events = it->calls[0].token = it->calls[1].token = 0;
    it->error = 0;
}

void switch_off(board *it) {
    CHECK(quorate_deinit(&it->node) == (it->is_on ? QUORATE_OK : QUORATE_ERR_NO_NODE));
    it->is_on = false;
}

void restart(board *it) { switch_off(it), switch_on(it); }

void erase(board *it) { __builtin_memset(it->flash, 0xff, FLASH_BYTES), restart(it); }

int remove_member(board *it, uint8_t id) { return outcome(it, track(it, quorate_remove_member(&it->node, next_token(), id))); }

quorate_info status(board *it) {
    quorate_info info;
    CHECK(quorate_status(&it->node, &info, sizeof info) == QUORATE_OK);
    return info;
}

bool has_event(board *it, int kind) { return it->events >> kind & 1; }

void new_group(uint32_t seed) {
    __builtin_memset(boards, 0, sizeof boards);
    __builtin_memset(log_, 0, sizeof log_);
    __builtin_memset(positions, 0, sizeof positions);
    now_us = head = tail = commands = tokens = acknowledged = loss = 0;
    chance = seed;
    for (uint8_t id = 1; id <= BOARDS; id++) {
        board *it = &boards[id - 1];
        __builtin_memset(it->flash, 0xff, FLASH_BYTES);
        it->config = (quorate_config){
            .sizes = QUORATE_SIZES, .id = id, .seeds = {1, 2, 3}, .seed_count = BOARDS, .key = {7},
            .flash_start = FLASH_START, .flash_end = FLASH_START + FLASH_BYTES, .context = it,
            .read = on_read, .write = on_write, .erase = on_erase, .send = on_send, .done = on_done};
        switch_on(it);
    }
}

void poll_board(board *it) {
    quorate_event event;
    polled = it;
    it->error = quorate_poll(&it->node, now_us, &it->wake_us);
    CHECK(it->wake_us >= now_us);
    while (!it->ignores_events && quorate_next_any_event(&it->node, &event) == 1)
        it->events |= 1u << event.kind, it->detail = event.detail;
    /* Only a planted mistake, or a planted fault of a conversion, gives a difference. */
    bool is_planted = conversion_bug != NO_BUG;
    EACH(other) is_planted |= other->reads_sensor;
    CHECK(is_planted || !(has_event(it, QUORATE_EVENT_DIVERGED) || has_event(it, QUORATE_EVENT_OUTVOTED)));
    if (it->has_lost_power) {
        __builtin_memset(&it->node, 0, sizeof it->node);
        reached.cuts++;
        switch_on(it);
    }
}

/* A board is polled only after a frame or a call, and when it has asked for it. */
void run(uint32_t millis) {
    for (; millis > 0; millis--, now_us += 1000) {
        for (uint32_t end = tail; head != end; head++) {
            uint32_t at = head % QUEUE;
            board *to = &boards[(queue[at].to - 1) % BOARDS];
            if (!to->is_on || to->config.id != queue[at].to) continue;
            CHECK(quorate_receive(&to->node, queue[at].from, queue[at].bytes, queue[at].len) == to->error);
            poll_board(to);
        }
        EACH(it)
            if (it->is_on && it->wake_us <= now_us) poll_board(it);
    }
}

uint32_t next_token(void) { return ++tokens; }

/* Notes a call with the latest token, and returns the function's result. */
static int note(board *it, int result, call started) {
    call *free = &it->calls[it->calls[0].token != 0];
    if (!it->is_on) CHECK(result == QUORATE_ERR_NO_NODE);
    else if (it->error) CHECK(result == it->error);
    else CHECK(result == (free->token ? QUORATE_ERR_BUSY : QUORATE_OK));
    if (result != QUORATE_OK) return result;
    *free = started;
    free->token = tokens, free->count_min = acknowledged;
    it->wake_us = 0, it->result = PENDING;
    return result;
}

int track(board *it, int result) { return note(it, result, (call){0}); }

int read_state(board *it) { return note(it, quorate_read(&it->node, next_token()), (call){.is_read = true}); }

int execute(board *it, size_t len) {
    uint32_t command[QUORATE_COMMAND_BYTES / 4] = {++commands, is_command_new ? NEW_COMMAND : 1, 2, 3};
    polled = it;
    return note(it, quorate_execute(&it->node, next_token(), command, len), (call){.command = commands});
}

/* Runs until the board's calls have ended, and returns the last result. */
int outcome(board *it, int started) {
    if (started != QUORATE_OK) return started;
    for (int tenths = 0; tenths < 600 && (it->calls[0].token || it->calls[1].token); tenths++) run(100);
    return it->result;
}

/* Every board can read, and all have the same state. */
void check_convergence(void) {
    state first, other;
    EACH(it) outcome(it, QUORATE_OK);
    for (int tries = 0; outcome(boards, execute(boards, 4)) != QUORATE_OK; tries++) CHECK(tries < 5);
    EACH(it) CHECK(outcome(it, read_state(it)) == QUORATE_OK);
    run(500);
    CHECK(quorate_peek(&boards[0].node, &first, sizeof first) == 0 && first.count >= acknowledged);
    EACH(it) {
        CHECK(quorate_peek(&it->node, &other, sizeof other) == QUORATE_OK);
        CHECK(other.count == first.count && other.hash == first.hash);
    }
}
