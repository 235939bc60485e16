/* The task that owns the node, and its UDP link. Board N has the address CONFIG_SAMPLE_ADDRESS + N - 1. */
#include "node.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>

#include "port.h"

enum { TOKEN = 1, CALL_TIMEOUT_US = 5000000, SLEEP_MS_MAX = 3600000 };
#define NEVER UINT64_MAX

static quorate_node node;
static int link_socket;
static uint32_t first_address;
/* When the command in flight is given up. */
static uint64_t cancel_us = NEVER;

static struct sockaddr_in address_of(uint8_t id) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(CONFIG_SAMPLE_PORT)};
    address.sin_addr.s_addr = htonl(first_address + id - 1);
    return address;
}

static int on_send(void *context, uint8_t to, const void *frame, size_t len) {
    struct sockaddr_in address = address_of(to);
    (void)context;
    return sendto(link_socket, frame, len, 0, (struct sockaddr *)&address, sizeof address) < 0;
}

static void on_done(void *context, uint32_t token, int result, uint32_t answer) {
    (void)context, (void)token;
    cancel_us = NEVER;
    app_done(result, answer);
}

/* The library authenticates each frame, so a forged address achieves nothing. */
static void receiver_task(void *unused) {
    node_input input;
    (void)unused;
    for (;;) {
        struct sockaddr_in from;
        socklen_t from_len = sizeof from;
        int len = recvfrom(link_socket, input.bytes, sizeof input.bytes, 0, (struct sockaddr *)&from, &from_len);
        if (len < 0) {
            if (errno != EINTR) port_sleep_ms(100);
            continue;
        }
        uint32_t id = ntohl(from.sin_addr.s_addr) - first_address + 1;
        if (id >= QUORATE_NOBODY) continue;
        input.from = (uint8_t)id;
        input.len = (uint16_t)len;
        port_put(&input); /* If the queue is full, the sender repeats the frame. */
    }
}

static void handle_input(const node_input *input) {
    if (input->from != QUORATE_NOBODY) {
        quorate_receive(&node, input->from, input->bytes, input->len);
        return;
    }
    /* The command of an outvoted board would take effect, but get no answer. */
    quorate_info info;
    if (quorate_status(&node, &info, sizeof info) == QUORATE_OK && info.is_outvoted) {
        app_done(QUORATE_ERR_OUTVOTED, 0);
        return;
    }
    int result = cancel_us == NEVER ? quorate_execute(&node, TOKEN, input->bytes, input->len) : QUORATE_ERR_BUSY;
    if (result == QUORATE_OK) {
        cancel_us = port_now_us() + CALL_TIMEOUT_US;
    } else {
        app_done(result, 0);
    }
}

static void update_outputs(void) {
    static uint64_t shown[(QUORATE_STATE_BYTES + 7) / 8], state[(QUORATE_STATE_BYTES + 7) / 8];
    static bool was_current;
    quorate_info info;
    bool is_current = quorate_status(&node, &info, sizeof info) == QUORATE_OK && info.is_current &&
                      quorate_peek(&node, state, QUORATE_STATE_BYTES) == QUORATE_OK;
    if (is_current != was_current || (is_current && memcmp(shown, state, sizeof state) != 0)) {
        memcpy(shown, state, sizeof state);
        was_current = is_current;
        app_show(is_current ? state : NULL);
    }
}

static void log_events(void) {
    quorate_event event;
    while (quorate_next_any_event(&node, &event) == 1) {
        printf("%s", quorate_event_text(event.kind));
        if (event.node != QUORATE_NOBODY) printf(" (board %lu)", (unsigned long)event.node);
        if (event.detail != 0) printf(" (%lu)", (unsigned long)event.detail);
        printf("\n");
    }
}

static uint32_t millis_until(uint64_t at_us) {
    uint64_t now_us = port_now_us();
    uint64_t left_us = at_us > now_us ? at_us - now_us : 0;
    return left_us / 1000 >= SLEEP_MS_MAX ? SLEEP_MS_MAX : (uint32_t)((left_us + 999) / 1000);
}

static void node_task(void *unused) {
    static node_input input;
    int stop = QUORATE_OK;
    (void)unused;
    for (;;) {
        uint64_t now_us = port_now_us(), wake_us = NEVER;
        if (now_us >= cancel_us) {
            quorate_cancel(&node, TOKEN);
            on_done(NULL, TOKEN, QUORATE_ERR_UNKNOWN, 0);
        }
        int result = quorate_poll(&node, now_us, &wake_us);
        log_events();
        update_outputs();
        /* A stopped node needs a person. Until then its commands fail, and its outputs are safe. */
        if (result != stop) printf("the node has stopped: %s\n", quorate_strerror(result));
        stop = result;
        if (port_take(&input, millis_until(wake_us < cancel_us ? wake_us : cancel_us))) handle_input(&input);
    }
}

bool node_execute(const void *command, size_t len) {
    node_input input = {.from = QUORATE_NOBODY, .len = (uint16_t)len};
    if (len > QUORATE_COMMAND_BYTES) return false;
    memcpy(input.bytes, command, len);
    return port_put(&input);
}

static bool refuse(const char *why) {
    printf("%s\n", why);
    return false;
}

static bool parse_key(const char *text, uint8_t key[32]) {
    if (strlen(text) != 64 || strspn(text, "0123456789abcdefABCDEF") != 64) return false;
    for (int at = 0; at < 64; at++) {
        int digit = text[at] <= '9' ? text[at] - '0' : (text[at] | 0x20) - 'a' + 10;
        key[at / 2] = (uint8_t)(key[at / 2] << 4 | digit);
    }
    return true;
}

/* The library is compiled for its word and its page, so the driver's must divide them. */
static bool check_geometry(const port_flash *flash) {
    if (QUORATE_FLASH_PAGE_BYTES % flash->sector_bytes == 0 && QUORATE_FLASH_WORD_BYTES % flash->word_bytes == 0) return true;
    printf("this flash needs QUORATE_FLASH_PAGE_BYTES=%lu and QUORATE_FLASH_WORD_BYTES=%lu\n",
           (unsigned long)flash->sector_bytes, (unsigned long)flash->word_bytes);
    return false;
}

bool node_start(uint8_t id) {
    quorate_config config = {
        .sizes = QUORATE_SIZES, .id = id, .seed_count = CONFIG_SAMPLE_BOARDS,
        .read = port_read, .write = port_write, .erase = port_erase, .send = on_send, .done = on_done};
    struct in_addr first;
    port_flash flash;
    app_show(NULL);
    if (CONFIG_SAMPLE_BOARDS > QUORATE_MEMBERS) return refuse("raise QUORATE_MEMBERS to SAMPLE_BOARDS");
    if (id < 1 || id > CONFIG_SAMPLE_BOARDS) return refuse("give this board an id from 1 to SAMPLE_BOARDS");
    if (!parse_key(CONFIG_SAMPLE_KEY, config.key)) return refuse("set SAMPLE_KEY to the output of `openssl rand -hex 32`");
    if (inet_pton(AF_INET, CONFIG_SAMPLE_ADDRESS, &first) != 1) return refuse("set SAMPLE_ADDRESS to an IPv4 address");
    first_address = ntohl(first.s_addr);

    struct sockaddr_in own = address_of(id);
    if (!port_open(id, own.sin_addr.s_addr, &flash)) return refuse("the journal's partition or the network does not open");
    if (!check_geometry(&flash)) return false;
    link_socket = socket(AF_INET, SOCK_DGRAM, IPPROTO_UDP);
    if (link_socket < 0 || bind(link_socket, (struct sockaddr *)&own, sizeof own) != 0)
        return refuse("this board's address is in use or not its own; check the id and SAMPLE_ADDRESS");

    for (uint8_t seed = 0; seed < CONFIG_SAMPLE_BOARDS; seed++) config.seeds[seed] = seed + 1;
    config.flash_end = flash.bytes;
    config.entropy = port_entropy();
    int result = quorate_init(&node, sizeof node, &config, sizeof config);
    if (result != QUORATE_OK) return refuse(quorate_strerror(result));
    return port_spawn(node_task, receiver_task) || refuse("there is no memory for the tasks");
}
