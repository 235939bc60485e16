/* Three simulated boards on a lossy link, and the invariants that hold whatever happens to them. */
#include <stdbool.h>

#include "quorate.h"

#define TEXT_(line) #line
#define TEXT(line) TEXT_(line)
#define CHECK(condition) ((condition) ? (void)0 : fail(__FILE__ ":" TEXT(__LINE__) ": " #condition))

enum { BOARDS = 3, FLASH_START = 8192, FLASH_BYTES = 4 * 4096, PENDING = 1, NEW_COMMAND = 9 };

typedef struct {
    uint32_t count, hash, unused[2];
} state;

/* Version 1 adds a field, which only a new command changes. */
typedef struct {
    state old;
    uint32_t new_commands;
} next_state;

typedef struct {
    uint32_t token; /* Zero while no call is in flight. */
    uint32_t command, count_min;
    bool is_read;
} call;

typedef struct {
    quorate_node node;
    quorate_config config;
    uint8_t flash[FLASH_BYTES];
    bool is_on, is_flash_broken, has_lost_power, ignores_events, is_mute, has_large_sectors;
    bool reads_sensor;  /* A mistake: its quorate_app_apply gives another state. */
    uint32_t cut_after; /* This many more writes and erases begin, and the last is torn. */
    uint64_t wake_us;
    call calls[2];
    int error, result; /* Of the latest poll, and of the latest call or PENDING. */
    uint32_t events;   /* A bit for each kind since the start. */
    uint32_t detail;   /* Of the latest event. */
} board;

extern board boards[BOARDS];
#define EACH(it) for (board *it = boards; it < boards + BOARDS; it++)
extern uint64_t now_us;
extern uint8_t loss;        /* Of 256 frames. */
extern bool is_reentering;  /* Every callback tries a function of the API. */
extern bool is_command_new;
extern enum bug { NO_BUG, NO_DOWNGRADE, NO_VERSION, NEW_SIZE, NO_COPY, BUGS } conversion_bug;
extern uint32_t acknowledged; /* The highest answer so far. */
extern struct reached {
    uint32_t commands, reads, unknown, cancelled, cuts, lost, reentries, upgrades;
} reached;

/* hosted.c or qemu.c */
void fail(const char *why) __attribute__((noreturn));
void print(const char *name, uint32_t value);

/* boards.c */
uint32_t draw(void);
void new_group(uint32_t seed);
void switch_on(board *);
void switch_off(board *);
void poll_board(board *);
void run(uint32_t millis);
int execute(board *, size_t len);
int read_state(board *);
int track(board *, int result);
uint32_t next_token(void);
int outcome(board *, int started);
void check_convergence(void);
quorate_info status(board *);
bool has_event(board *, int kind);
void restart(board *);
void erase(board *);
int remove_member(board *, uint8_t id);

/* history.c, cases.c and updates.c */
void history(const uint8_t *data, size_t len);
void random_histories(uint32_t first, uint32_t count);
void cases(void);
void updates(const char *old_firmware, const char *next_firmware);
