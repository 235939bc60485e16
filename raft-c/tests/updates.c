/* Three boards are updated one at a time, to firmware with a new state version and a new key. */
#include <dlfcn.h>

#include "boards.h"

static void *old_firmware, *next_firmware, *installed[BOARDS];
static const uint8_t OLD_KEY[32] = {7}, NEW_KEY[32] = {8};

static void *symbol(void *firmware, const char *name) {
    void *address = dlsym(firmware, name);
    CHECK(address);
    return address;
}

/* Each function of a node goes to the firmware that its board has installed. */
#define FORWARD(name, parameters, ...)                                                     \
    int quorate_##name parameters {                                                        \
        union { void *address; int (*call) parameters; } function;                         \
        function.address = symbol(installed[(board *)node - boards], "quorate_" #name);    \
        return function.call(__VA_ARGS__);                                                 \
    }
#define NODE quorate_node *node
FORWARD(init, (NODE, size_t bytes, const quorate_config *config, size_t len), node, bytes, config, len)
FORWARD(poll, (NODE, uint64_t now, uint64_t *wake), node, now, wake)
FORWARD(receive, (NODE, uint8_t from, const void *frame, size_t len), node, from, frame, len)
FORWARD(execute, (NODE, uint32_t token, const void *command, size_t len), node, token, command, len)
FORWARD(read, (NODE, uint32_t token), node, token)
FORWARD(remove_member, (NODE, uint32_t token, uint8_t id), node, token, id)
FORWARD(transfer_leadership, (NODE, uint32_t token), node, token)
FORWARD(cancel, (NODE, uint32_t token), node, token)
FORWARD(peek, (NODE, void *out, size_t len), node, out, len)
FORWARD(status, (NODE, quorate_info *out, size_t len), node, out, len)
FORWARD(next_any_event, (NODE, quorate_event *out), node, out)
FORWARD(confirm_update, (NODE), node)
FORWARD(stop_comparing, (NODE), node)
FORWARD(retire_old_key, (NODE), node)
FORWARD(forget, (NODE), node)
FORWARD(deinit, (NODE), node)

static void install(board *it, void *firmware, const uint8_t *key, const uint8_t *old_key, bool is_on_trial) {
    switch_off(it);
    installed[it - boards] = firmware;
    it->config.sizes = *(const uint32_t *)symbol(firmware, "firmware_sizes");
    __builtin_memcpy(it->config.key, key, 32);
    it->config.old_key = old_key, it->config.is_on_trial = is_on_trial;
    switch_on(it);
}

static void update(board *it) { install(it, next_firmware, NEW_KEY, OLD_KEY, true); }

static void revert(board *it) { install(it, old_firmware, OLD_KEY, NULL, false); }

/* Enough commands for a snapshot on each board. */
static void work(void) {
    check_convergence();
    for (int round = 0; round < 40; round++) CHECK(outcome(boards, execute(boards, 32)) == QUORATE_OK);
    check_convergence();
}

static void start_with_old_firmware(void) {
    EACH(it) installed[it - boards] = next_firmware;
    new_group(1);
    EACH(it) revert(it);
    work();
}

static void replace(board *it) {
    erase(it), check_convergence(), run(5000);
    CHECK(status(it).is_voter);
}

static void update_can_be_reverted_until_it_is_confirmed(void) {
    start_with_old_firmware();
    EACH(it) update(it), work();
    /* All run the new version, but any of them may still go back. */
    EACH(it) {
        CHECK(!status(it).is_group_updated && !has_event(it, QUORATE_EVENT_CANNOT_REVERT));
        revert(it), work();
        /* An old board also catches up from the snapshot of an updated one. */
        replace(it);
        update(it), work();
    }
    EACH(it) {
        CHECK(!status(boards).is_group_updated && quorate_confirm_update(&it->node) == QUORATE_OK);
        it->config.is_on_trial = false;
        poll_board(it), run(3000);
    }
    EACH(it) CHECK(status(it).is_group_updated);

    is_command_new = true, work(), is_command_new = false;
    EACH(it) restart(it);
    replace(boards);
    EACH(it) {
        next_state seen;
        CHECK(quorate_peek(&it->node, &seen, sizeof seen) == QUORATE_OK && seen.new_commands == 40);
    }
}

/* The negative control of the case above. */
static void revert_without_a_trial_or_a_downgrade_stops_the_board(void) {
    start_with_old_firmware();
    conversion_bug = NO_DOWNGRADE, install(boards, next_firmware, OLD_KEY, NULL, false);
    work(), conversion_bug = NO_BUG;
    revert(boards), run(1);
    CHECK(boards->error == QUORATE_ERR_UNREADABLE);
}

static void faulty_conversion_stored_the_new_format_on_trial(void) {
    for (enum bug bug = NO_DOWNGRADE; bug < BUGS; bug++) {
        start_with_old_firmware();
        board *leader = &boards[status(boards).leader - 1], *it = &boards[leader->config.id % BOARDS];
        conversion_bug = bug, update(it), run(1);
        CHECK(it->error == (bug == NO_DOWNGRADE ? QUORATE_OK : QUORATE_ERR_CONVERSION));
        for (int round = 0; round < 40; round++) CHECK(outcome(leader, execute(leader, 32)) == QUORATE_OK);
        CHECK(it->error == QUORATE_ERR_CONVERSION);
        conversion_bug = NO_BUG, revert(it), check_convergence();
    }
}

static void old_board_applied_a_new_command(void) {
    board *last = &boards[BOARDS - 1];
    uint32_t command[] = {1, NEW_COMMAND};
    next_state seen;
    start_with_old_firmware();
    update(boards), update(&boards[1]), check_convergence();
    CHECK(quorate_execute(&boards->node, 0, command, sizeof command) == QUORATE_ERR_ON_TRIAL);
    CHECK(quorate_confirm_update(&boards->node) == QUORATE_OK);
    is_command_new = true;
    CHECK(outcome(boards, execute(boards, 8)) == QUORATE_OK);
    is_command_new = false, run(1000);
    CHECK(last->error == QUORATE_ERR_UNREADABLE);
    update(last), work();
    CHECK(quorate_peek(&last->node, &seen, sizeof seen) == QUORATE_OK && seen.new_commands == 1);
    CHECK(has_event(last, QUORATE_EVENT_CANNOT_REVERT));
}

static void retired_key_is_refused_also_after_a_reset(void) {
    board *last = &boards[BOARDS - 1];
    start_with_old_firmware();
    EACH(it) install(it, next_firmware, NEW_KEY, OLD_KEY, false), work();
    EACH(it) CHECK(!status(it).is_old_key_retired);
    CHECK(quorate_retire_old_key(&last->node) == QUORATE_OK);
    poll_board(last), work();
    EACH(it) CHECK(status(it).is_old_key_retired);
    /* They start alone, so only their journals can tell them. */
    EACH(it) switch_off(it);
    EACH(it) {
        switch_on(it), run(100);
        CHECK(status(it).is_old_key_retired);
        switch_off(it);
    }
    EACH(it) switch_on(it);

    install(last, next_firmware, OLD_KEY, NULL, false);
    CHECK(read_state(last) == QUORATE_OK && outcome(boards, execute(boards, 4)) == QUORATE_OK);
    run(10000);
    CHECK(last->result == PENDING && has_event(boards, QUORATE_EVENT_UNAUTHENTIC));
    install(last, next_firmware, NEW_KEY, NULL, false), work();
    EACH(it) install(it, next_firmware, NEW_KEY, NULL, false), check_convergence();
}

#define CASE(name) print(#name, 1), name()

void updates(const char *old_path, const char *next_path) {
    old_firmware = dlopen(old_path, RTLD_NOW), next_firmware = dlopen(next_path, RTLD_NOW);
    if (!old_firmware || !next_firmware) fail(dlerror());
    CASE(update_can_be_reverted_until_it_is_confirmed);
    CASE(revert_without_a_trial_or_a_downgrade_stops_the_board);
    CASE(faulty_conversion_stored_the_new_format_on_trial);
    CASE(old_board_applied_a_new_command);
    CASE(retired_key_is_refused_also_after_a_reset);
}
