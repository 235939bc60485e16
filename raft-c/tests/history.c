/* Reads bytes as calls and faults, two bytes each. It is the fuzz target, and the random test. */
#include "boards.h"

enum { OPERATIONS_MAX = 400 };

static void operate(board *it, uint8_t operation, uint8_t value) {
    static uint8_t frame[QUORATE_MTU_BYTES];
    call *chosen = &it->calls[value % 2];
    uint64_t wake_us;
    int result;
    switch (operation) {
    case 0: case 1: case 2: case 3: case 4:
        execute(it, 4 + value % (QUORATE_COMMAND_BYTES - 3));
        run(value / 16);
        return;
    case 5: case 6: read_state(it); return;
    case 7: track(it, quorate_transfer_leadership(&it->node, next_token())); return;
    case 8: track(it, quorate_remove_member(&it->node, next_token(), BOARDS + 1 + value % 200)); return;
    case 9:
        result = quorate_cancel(&it->node, chosen->token);
        CHECK(result == (!it->is_on ? QUORATE_ERR_NO_NODE : chosen->token ? QUORATE_OK : QUORATE_ERR_TOKEN));
        reached.cancelled += result == QUORATE_OK;
        chosen->token = 0;
        return;
    case 10:
        switch_off(it);
        if (value % 8 > 0) switch_on(it);
        return;
    case 11: it->cut_after = 1 + value % 16; return;
    case 12: loss = value % 2 ? value / 8 : 0; return;
    case 13:
        if (!it->is_on) return;
        for (size_t at = 0; at < sizeof frame; at++) frame[at] = (uint8_t)draw();
        CHECK(quorate_receive(&it->node, value % 5, frame, value % (sizeof frame + 1)) == QUORATE_OK);
        CHECK(quorate_receive(&it->node, 1, frame, 1) == QUORATE_ERR_BUSY);
        poll_board(it);
        return;
    case 14:
        if (!it->is_on) return;
        poll_board(it);
        /* After a power cut, the new node knows no time yet. */
        if (now_us == 0 || it->wake_us == 0) return;
        CHECK(quorate_poll(&it->node, now_us - 1, &wake_us) == QUORATE_ERR_TIME);
        CHECK(quorate_forget(&it->node) == QUORATE_ERR_RUNNING);
        return;
    default: run(value * 2u);
    }
}

/* No node stops, and once the faults end, all agree. */
void history(const uint8_t *data, size_t len) {
    new_group((uint32_t)len);
    for (size_t at = 0; at + 1 < len && at < 2 * OPERATIONS_MAX; at += 2) {
        operate(&boards[data[at] % BOARDS], data[at] / BOARDS % 21, data[at + 1]);
        EACH(it) CHECK(it->error == QUORATE_OK);
    }
    loss = 0;
    EACH(it) {
        it->cut_after = 0;
        if (!it->is_on) switch_on(it);
    }
    check_convergence();
}

void random_histories(uint32_t first, uint32_t count) {
    static uint8_t data[2 * OPERATIONS_MAX];
    for (uint32_t seed = first; seed - first < count; seed++) {
        print("history", seed);
        new_group(seed);
        for (size_t at = 0; at < sizeof data; at++) data[at] = (uint8_t)(draw() >> 8);
        history(data, sizeof data);
    }
    print("commands", reached.commands), print("reads", reached.reads), print("power cuts", reached.cuts);
    CHECK(reached.commands > 20 * count && reached.reads > 5 * count && reached.cuts > 2 * count);
    CHECK(reached.lost > count && reached.cancelled > count);
}
