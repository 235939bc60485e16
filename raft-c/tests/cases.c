/* The promises of quorate.h, one function each. */
#include "boards.h"

/* The flash of a group of one after 40 commands, with version 0 and a state of 16 bytes. */
__asm__(".pushsection .rodata\nspecimen: .incbin \"specimens/journal-1.bin\"\n.popsection");
extern const uint8_t specimen[FLASH_BYTES] __attribute__((visibility("hidden")));

static board *const first = &boards[0];
static quorate_node *const node = &boards[0].node;
static quorate_node spare[2];

#define REFUSES(change, error)                                                  \
    config = first->config, config.change;                                      \
    CHECK(quorate_init(spare, sizeof *spare, &config, sizeof config) == QUORATE_ERR_##error); \
    CHECK(quorate_deinit(spare) == QUORATE_ERR_NO_NODE)

static void init_refuses_a_wrong_configuration(void) {
    static const uint8_t zeros[32];
    quorate_config config;
    REFUSES(sizes++, SIZES);
    REFUSES(id = 255, IDS);
    REFUSES(seed_count = 0, IDS);
    REFUSES(seed_count = QUORATE_MEMBERS + 1, IDS);
    REFUSES(seeds[2] = 1, IDS);
    REFUSES(seeds[2] = 255, IDS);
    REFUSES(key[0] = 0, SECRETS);
    REFUSES(entropy = UINT64_MAX, SECRETS);
    REFUSES(old_key = QUORATE_KEY_ROTATION ? zeros : first->config.key, SECRETS);
    REFUSES(entropy = 0, SECRETS);
    REFUSES(timers.heartbeat_ms = 9, TIMERS);
    REFUSES(timers.election_min_ms = 9, TIMERS);
    REFUSES(read = NULL, ARGUMENT);
    REFUSES(write = NULL, ARGUMENT);
    REFUSES(erase = NULL, ARGUMENT);
    REFUSES(send = NULL, ARGUMENT);
    REFUSES(done = NULL, ARGUMENT);
    CHECK(quorate_init(spare, sizeof *spare / 2, &first->config, sizeof(quorate_config)) == QUORATE_ERR_SIZES);
    CHECK(quorate_init(spare, sizeof *spare, &first->config, sizeof config - 8) == QUORATE_ERR_SIZES);
    CHECK(quorate_init(spare, sizeof *spare, NULL, sizeof(quorate_config)) == QUORATE_ERR_ARGUMENT);
    CHECK(quorate_init(node, sizeof *node, &first->config, sizeof(quorate_config)) == QUORATE_ERR_RUNNING);
}

static void key_from_an_erased_page_was_accepted(void) {
    quorate_config config = first->config;
    __builtin_memset(config.key, 0xff, sizeof config.key);
    CHECK(quorate_init(spare, sizeof *spare, &config, sizeof config) == QUORATE_ERR_SECRETS);
}

static void all_return(quorate_node *it, int error) {
    union { uint64_t word; quorate_info info; quorate_event event; } out = {0};
    CHECK(quorate_poll(it, now_us, &out.word) == error && quorate_receive(it, 1, &out, 1) == error);
    CHECK(quorate_execute(it, 1, &out, 1) == error && quorate_read(it, 1) == error);
    CHECK(quorate_remove_member(it, 1, 1) == error && quorate_transfer_leadership(it, 1) == error);
    CHECK(quorate_peek(it, &out, 1) == error && quorate_status(it, &out.info, sizeof(quorate_info)) == error);
    CHECK(quorate_confirm_update(it) == error && quorate_retire_old_key(it) == error);
    if (error <= QUORATE_ERR_FLASH) return;
    CHECK(quorate_cancel(it, 1) == error && quorate_next_any_event(it, &out.event) == error);
    CHECK(quorate_forget(it) == error && quorate_deinit(it) == error);
}

static void only_a_node_at_its_own_address_is_used(void) {
    quorate_node *odd = (quorate_node *)((uintptr_t)spare + 4);
    check_convergence();
    all_return(NULL, QUORATE_ERR_ARGUMENT);
    all_return(odd, QUORATE_ERR_ARGUMENT);
    CHECK(quorate_init(NULL, sizeof *node, &first->config, sizeof(quorate_config)) == QUORATE_ERR_ARGUMENT);
    CHECK(quorate_init(odd, sizeof *node, &first->config, sizeof(quorate_config)) == QUORATE_ERR_ARGUMENT);
    all_return(spare, QUORATE_ERR_NO_NODE);
    spare[1] = *node;
    all_return(&spare[1], QUORATE_ERR_NO_NODE);
    CHECK(execute(first, 4) == QUORATE_OK);
    switch_off(first);
    all_return(node, QUORATE_ERR_NO_NODE);
    for (size_t at = 0; at < sizeof *node / 8; at++) CHECK(node->opaque[at] == 0);
}

static void wrong_arguments_are_refused(void) {
    uint64_t out[4] = {0};
    void *odd = (void *)((uintptr_t)out + 1);
    CHECK(quorate_peek(node, out, 1) == QUORATE_ERR_NOT_READY && status(first).leader == QUORATE_NOBODY);
    run(1);
    for (int round = 0; round < 2; round++, odd = NULL) {
        CHECK(quorate_poll(node, now_us, odd) == QUORATE_ERR_ARGUMENT);
        CHECK(quorate_status(node, odd, sizeof(quorate_info)) == QUORATE_ERR_ARGUMENT);
        CHECK(quorate_next_any_event(node, odd) == QUORATE_ERR_ARGUMENT);
        CHECK(quorate_preset(odd, 0, 0, 3) == QUORATE_ERR_ARGUMENT);
    }
    CHECK(quorate_status(node, (quorate_info *)out, 8) == QUORATE_ERR_SIZES);
    CHECK(quorate_peek(node, NULL, 1) == QUORATE_ERR_ARGUMENT);
    CHECK(quorate_peek(node, out, QUORATE_STATE_BYTES + 1) == QUORATE_ERR_ARGUMENT);
    CHECK(quorate_receive(node, 2, NULL, 1) == QUORATE_ERR_ARGUMENT);
    CHECK(quorate_receive(node, 2, out, QUORATE_MTU_BYTES + 1) == QUORATE_ERR_ARGUMENT);
    CHECK(quorate_receive(node, 255, out, 1) == QUORATE_ERR_ARGUMENT);
    CHECK(quorate_remove_member(node, 1, 255) == QUORATE_ERR_ARGUMENT);
    CHECK(quorate_execute(node, 1, NULL, 1) == QUORATE_ERR_ARGUMENT);
    CHECK(quorate_execute(node, 1, out, QUORATE_COMMAND_BYTES + 1) == QUORATE_ERR_TOO_LARGE);
    CHECK(quorate_execute(node, 1, out, SIZE_MAX) == QUORATE_ERR_TOO_LARGE);
    CHECK(read_state(first) == QUORATE_OK);
    CHECK(quorate_read(node, first->calls[0].token) == QUORATE_ERR_TOKEN);
    CHECK(*quorate_strerror(QUORATE_ERR_TOKEN) == 'a' && *quorate_strerror(-999) == 'n');
}

static void cancelled_calls_free_their_slots(void) {
    loss = 255;
    for (int round = 0; round < 4; round++) {
        CHECK(execute(first, 4) == QUORATE_OK);
        run(10);
        CHECK(quorate_cancel(node, first->calls[0].token) == QUORATE_OK);
        first->calls[0].token = 0;
    }
    loss = 0;
    check_convergence();
    CHECK(acknowledged == 1);
}

static void every_preset_elects_a_leader(void) {
    const uint32_t links[][2] = {{QUORATE_LINK_CAN, 500000}, {QUORATE_LINK_IEEE802154, 0}, {QUORATE_LINK_LORA, 1000}};
    quorate_timers timers;
    CHECK(quorate_preset(&timers, QUORATE_LINK_CAN, 250, 3) == QUORATE_ERR_LINK);
    for (int at = 0; at < 3; at++) {
        CHECK(quorate_preset(&timers, links[at][0], links[at][1], BOARDS) == QUORATE_OK);
        CHECK(timers.call_timeout_ms > 5000);
        new_group(1);
        EACH(it) it->config.timers = timers, restart(it);
        check_convergence();
    }
}

#ifdef SMALL
static void small_build_refuses_the_preset_for_batteries(void) {
    CHECK(quorate_preset(&first->config.timers, QUORATE_LINK_ETHERNET + QUORATE_ON_BATTERY, 0, 3) == 0);
    restart(first), run(1000);
    CHECK(first->error == QUORATE_ERR_CONFIG);
}
#else
static void group_on_a_battery_sets_no_timer(void) {
    EACH(it) {
        CHECK(quorate_preset(&it->config.timers, QUORATE_LINK_ETHERNET + QUORATE_ON_BATTERY, 0, 3) == 0);
        restart(it);
    }
    check_convergence();
    run(120000);
    EACH(it) CHECK(it->wake_us == UINT64_MAX);
    check_convergence();
}
#endif

static void leadership_moves_and_a_member_is_removed(void) {
    check_convergence();
    board *old = &boards[status(first).leader - 1];
    CHECK(status(old).role == QUORATE_LEADER && has_event(old, QUORATE_EVENT_LEADER_CHANGED));
    CHECK(outcome(old, track(old, quorate_transfer_leadership(&old->node, next_token()))) == QUORATE_OK);
    CHECK(status(old).role == QUORATE_FOLLOWER);
    check_convergence();
    switch_off(&boards[2]);
    CHECK(remove_member(first, 3) == QUORATE_OK && remove_member(first, 3) == QUORATE_ERR_NOT_A_MEMBER);
}

/* A board with another key causes events, which are reported once in 20 election timeouts. */
static void later_events_do_not_displace_the_removal(void) {
    check_convergence();
    board *other = &boards[status(first).leader - 1], *it = &boards[other->config.id % BOARDS];
    it->ignores_events = true;
    CHECK(remove_member(other, it->config.id) == QUORATE_OK);
    run(5000);
    other->config.key[1] = 1;
    for (int round = 0; round < 5; round++) restart(other), run(12000);
    it->ignores_events = false, it->events = 0;
    poll_board(it);
    CHECK(it->events == (1u << QUORATE_EVENT_REMOVED | 1u << QUORATE_EVENT_UNAUTHENTIC | 1u << QUORATE_EVENT_NOT_CURRENT));
}

static void erased_board_rejoins_and_an_old_image_stops_until_it_forgets(void) {
    static uint8_t image[FLASH_BYTES];
    check_convergence();
    __builtin_memcpy(image, first->flash, FLASH_BYTES);
    for (int round = 0; round < 3; round++) restart(first), check_convergence();
    __builtin_memcpy(first->flash, image, FLASH_BYTES);
    restart(first), run(5000);
    all_return(node, QUORATE_ERR_ROLLED_BACK);
    CHECK(quorate_forget(node) == QUORATE_OK && quorate_read(node, 1) == QUORATE_ERR_BUSY);
    poll_board(first), check_convergence(), run(5000);
    CHECK(status(first).is_voter);

    for (int round = 0; round < 50; round++) CHECK(outcome(first, execute(first, 32)) == QUORATE_OK);
    erase(&boards[1]), check_convergence(), run(5000);
    CHECK(status(&boards[1]).is_voter && status(&boards[1]).is_group_updated);
    CHECK(!has_event(first, QUORATE_EVENT_REMOVED) && !has_event(&boards[1], QUORATE_EVENT_REMOVED));
    CHECK(status(first).erases > 0 && status(first).bad_pages == 0);
}

static void broken_flash_stops_the_node_and_ends_its_calls(void) {
    check_convergence();
    first->is_flash_broken = true;
    execute(&boards[1], 4), run(1000);
    CHECK(has_event(first, QUORATE_EVENT_FLASH_FAILED));
    CHECK(outcome(first, execute(first, 4)) == QUORATE_ERR_STOPPED && first->wake_us == UINT64_MAX);
    all_return(node, QUORATE_ERR_FLASH);
    CHECK(quorate_forget(node) == QUORATE_OK);
    poll_board(first);
    all_return(node, QUORATE_ERR_FLASH);
    first->is_flash_broken = false;
    restart(first), check_convergence();
}

static void wrong_range_or_key_is_named(void) {
    first->config.flash_end--;
    __builtin_memset(boards[1].flash, 0x5a, FLASH_BYTES);
    restart(first), run(1);
    CHECK(first->error == QUORATE_ERR_PAGES && boards[1].error == QUORATE_ERR_FOREIGN);
    CHECK(quorate_forget(&boards[1].node) == QUORATE_ERR_FOREIGN);
    first->config.flash_end++, first->config.key[1] = 1;
    restart(first), run(30000);
    CHECK(has_event(first, QUORATE_EVENT_UNAUTHENTIC) && has_event(first, QUORATE_EVENT_WAITING_FOR_SEED));
}

static void small_range_did_not_name_the_size_that_it_needs(void) {
    first->config.flash_end = FLASH_START + 4096;
    restart(first), run(1);
    CHECK(first->error == QUORATE_ERR_RANGE && first->events == 1u << QUORATE_EVENT_RANGE_TOO_SMALL);
    first->config.flash_end = FLASH_START + first->detail;
    restart(first), check_convergence();
}

static void changed_id_was_blamed_on_the_firmware(void) {
    check_convergence();
    first->config.id = 4, restart(first), run(1);
    CHECK(first->error == QUORATE_ERR_WRONG_ID);
    first->config.id = 1, restart(first), check_convergence();
}

static board *outvote_the_leader(void) {
    check_convergence();
    board *wrong = &boards[status(first).leader - 1];
    wrong->reads_sensor = true;
    CHECK(outcome(wrong, execute(wrong, 4)) == QUORATE_OK);
    run(12000);
    EACH(it) CHECK(status(it).is_outvoted == (it == wrong) && status(it).is_current == (it != wrong));
    EACH(it) CHECK(has_event(it, QUORATE_EVENT_OUTVOTED) == (it == wrong) && has_event(it, QUORATE_EVENT_DIVERGED));
    return wrong;
}

static void outvoted_board_serves_nothing_until_it_forgets(void) {
    board *wrong = outvote_the_leader();
    CHECK(status(wrong).role == QUORATE_FOLLOWER && status(wrong).is_voter);
    CHECK(outcome(wrong, read_state(wrong)) == QUORATE_ERR_OUTVOTED);
    CHECK(outcome(wrong, execute(wrong, 4)) == QUORATE_ERR_UNKNOWN);
    CHECK(quorate_forget(&wrong->node) == QUORATE_OK);
    poll_board(wrong);
    wrong->reads_sensor = false;
    EACH(it) it->events = 0;
    check_convergence(), run(25000);
}

static void board_that_stops_comparing_is_current_again(void) {
    board *wrong = outvote_the_leader();
    CHECK(quorate_stop_comparing(&wrong->node) == QUORATE_OK);
    poll_board(wrong), run(25000);
    CHECK(status(wrong).is_current && !status(wrong).is_outvoted);
}

static void status_fills_the_shorter_struct_of_release_9(void) {
    quorate_info info = {.is_outvoted = 7};
    check_convergence();
    CHECK(quorate_status(node, &info, offsetof(quorate_info, is_outvoted)) == QUORATE_OK);
    CHECK(info.is_voter && info.is_outvoted == 7);
}

static void erased_sole_seed_rejoins_the_group_that_it_hears(void) {
    check_convergence();
    first->config.seed_count = 1;
    erase(first), check_convergence();
}

static void erased_sole_seed_ran_a_second_group(void) {
    quorate_config config = boards[1].config;
    config.seed_count = 1;
    CHECK(quorate_init(spare, sizeof *spare, &config, sizeof config) == QUORATE_ERR_IDS);
    check_convergence();
    first->config.seed_count = 1;
    switch_off(&boards[1]), switch_off(&boards[2]);
    erase(first), run(5000);
    switch_on(&boards[1]), switch_on(&boards[2]), run(10000);
    CHECK(first->error == QUORATE_ERR_ROLLED_BACK);
    first->config.seed_count = BOARDS;
    restart(first), run(1);
    CHECK(first->error == QUORATE_ERR_ROLLED_BACK && quorate_forget(node) == QUORATE_OK);
    poll_board(first), check_convergence();
}

static void erased_board_asked_only_seeds_that_were_gone(void) {
    check_convergence();
    for (uint8_t at = 0; at < BOARDS; at++) {
        board *it = &boards[at], *other = &boards[(at + 1) % BOARDS];
        CHECK(remove_member(other, it->config.id) == QUORATE_OK);
        it->config.id += BOARDS;
        /* A new id needs a current member among its seeds. */
        if (at == BOARDS - 1) it->config.seeds[0] = first->config.id;
        erase(it), check_convergence(), run(5000);
    }
    erase(first), check_convergence(), run(5000);
    CHECK(status(first).is_voter);
}

static void board_that_was_cut_off_stayed_current(void) {
    check_convergence();
    loss = 255, run(3000), loss = 0;
    EACH(it) CHECK(!status(it).is_current);
    run(5000);
    EACH(it) CHECK(status(it).is_current);
}

static void board_that_is_not_heard_stops_being_current(void) {
    quorate_event event;
    check_convergence(), run(5000);
    board *it = &boards[status(first).leader % BOARDS];
    it->is_mute = it->ignores_events = true, run(3000);
    CHECK(!status(it).is_current && status(it).leader != QUORATE_NOBODY);
    do CHECK(quorate_next_any_event(&it->node, &event) == 1);
    while (event.kind != QUORATE_EVENT_NOT_CURRENT);
    CHECK(*quorate_event_text(event.kind) == 't');
    it->is_mute = false, run(5000);
    CHECK(status(it).is_current);
}

static void sectors_larger_than_the_page_are_refused_at_the_first_start(void) {
    first->has_large_sectors = true;
    erase(first), run(1);
    CHECK(first->error == QUORATE_ERR_PAGES);
}

static void removed_board_looked_like_a_voter_and_could_not_forget(void) {
    for (int round = 0; round < 3; round++) {
        check_convergence(), run(5000);
        /* The leader, a follower, and a follower that is off. */
        board *leader = &boards[status(first).leader - 1], *it = round ? &boards[leader->config.id % BOARDS] : leader;
        if (round == 2) switch_off(it);
        CHECK(status(leader).is_voter && remove_member(leader, it->config.id) == QUORATE_OK);
        run(3000);
        if (round == 2) switch_on(it);
        run(15000);
        quorate_info info = status(it);
        CHECK(info.is_removed && !info.is_voter && !info.is_current && !info.is_majority_lost);
        CHECK(quorate_forget(&it->node) == QUORATE_OK);
        poll_board(it), check_convergence(), run(5000);
        CHECK(status(it).is_voter && !status(it).is_removed);
    }
}

static void lost_majority_was_not_reported(void) {
    check_convergence();
    switch_off(&boards[1]), switch_off(&boards[2]), run(15000);
    CHECK(status(first).is_majority_lost);
    switch_on(&boards[1]), switch_on(&boards[2]), check_convergence();
    CHECK(!status(first).is_majority_lost && !has_event(&boards[1], QUORATE_EVENT_MAJORITY_LOST));
    first->events = 0;
    erase(&boards[1]), erase(&boards[2]), run(15000);
    CHECK(has_event(first, QUORATE_EVENT_MAJORITY_LOST));
}

static void key_was_retired_on_trial(void) {
    first->config.is_on_trial = true, restart(first);
    CHECK(quorate_retire_old_key(node) == QUORATE_ERR_ON_TRIAL);
    CHECK(quorate_confirm_update(node) == QUORATE_OK && quorate_retire_old_key(node) == QUORATE_OK);
}

static void stored_journal_opens_and_is_upgraded(void) {
    state seen;
    switch_off(&boards[1]), switch_off(&boards[2]);
    first->config.seed_count = 1;
    __builtin_memcpy(first->flash, specimen, FLASH_BYTES);
    restart(first), reached.upgrades = 0;
    CHECK(outcome(first, read_state(first)) == QUORATE_OK && quorate_peek(node, &seen, sizeof seen) == 0);
    CHECK(seen.count == 40 && (reached.upgrades > 0) == QUORATE_STATE_VERSION);
}

#define CASE(name) print(#name, 1), new_group(1), name()

void cases(void) {
    is_reentering = true;
    CASE(init_refuses_a_wrong_configuration);
    CASE(only_a_node_at_its_own_address_is_used);
    CASE(wrong_arguments_are_refused);
    CASE(cancelled_calls_free_their_slots);
    CASE(every_preset_elects_a_leader);
#ifdef SMALL
    CASE(small_build_refuses_the_preset_for_batteries);
#else
    CASE(group_on_a_battery_sets_no_timer);
#endif
    CASE(leadership_moves_and_a_member_is_removed);
    CASE(later_events_do_not_displace_the_removal);
    CASE(erased_board_rejoins_and_an_old_image_stops_until_it_forgets);
    CASE(broken_flash_stops_the_node_and_ends_its_calls);
    CASE(wrong_range_or_key_is_named);
    CASE(key_from_an_erased_page_was_accepted);
    CASE(small_range_did_not_name_the_size_that_it_needs);
    CASE(changed_id_was_blamed_on_the_firmware);
    CASE(outvoted_board_serves_nothing_until_it_forgets);
    CASE(board_that_stops_comparing_is_current_again);
    CASE(status_fills_the_shorter_struct_of_release_9);
    CASE(erased_sole_seed_rejoins_the_group_that_it_hears);
    CASE(erased_sole_seed_ran_a_second_group);
    CASE(erased_board_asked_only_seeds_that_were_gone);
    CASE(board_that_was_cut_off_stayed_current);
    CASE(board_that_is_not_heard_stops_being_current);
    CASE(sectors_larger_than_the_page_are_refused_at_the_first_start);
    CASE(removed_board_looked_like_a_voter_and_could_not_forget);
    CASE(lost_majority_was_not_reported);
    CASE(key_was_retired_on_trial);
    CASE(stored_journal_opens_and_is_upgraded);
    CHECK(reached.reentries > 1000);
}
