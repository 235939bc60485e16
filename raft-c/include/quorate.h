/* Raft for firmware in C99 or C++: a replicated state with storage, encryption and rejoining.
 *
 * One task owns a node. It passes frames and calls in, and then calls quorate_poll. Nothing here is
 * thread-safe, and nothing may be called from an interrupt handler.
 *
 * Functions return QUORATE_OK or a negative error. They refuse a null or misaligned pointer, a
 * wrong length, a copy of a node, and a call from one of the node's callbacks. They copy what they
 * need, and keep only `context` and the callbacks. No other argument may point into the node.
 *
 * Later versions may add fields at the end of quorate_config and quorate_info, which is why you pass
 * their sizes. Zero in a new field will keep today's behaviour, so zero the fields that you do not set.
 */
#ifndef QUORATE_H
#define QUORATE_H

#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

/* The sizes, which are the same on all boards. CMake passes them to cargo and to your compiler. */

#ifndef QUORATE_STATE_BYTES /* Your state. Less than the window by at least 5. */
#define QUORATE_STATE_BYTES 64
#endif
#ifndef QUORATE_STATE_VERSION /* 0 to 255; see quorate_app_upgrade. */
#define QUORATE_STATE_VERSION 0
#endif
#ifndef QUORATE_COMMAND_BYTES /* Your longest command. Less than a frame by at least 81. */
#define QUORATE_COMMAND_BYTES 32
#endif
#ifndef QUORATE_WINDOW_BYTES /* The log in RAM, at least 1,024. More wears the flash less. */
#define QUORATE_WINDOW_BYTES 2048
#endif
#ifndef QUORATE_FRAME_BYTES /* The longest message, 128 to 65,535. */
#define QUORATE_FRAME_BYTES 256
#endif
#ifndef QUORATE_MTU_BYTES /* The most that `send` takes. Longer messages go in fragments. */
#define QUORATE_MTU_BYTES QUORATE_FRAME_BYTES
#endif
#ifndef QUORATE_MEMBERS /* The most members of the group. */
#define QUORATE_MEMBERS 5
#endif
#ifndef QUORATE_FLASH_WORD_BYTES /* The unit of `write`, at most 32. It may differ by board. */
#define QUORATE_FLASH_WORD_BYTES 4
#endif
#ifndef QUORATE_FLASH_PAGE_BYTES /* The chip's largest sector in the range. It may differ by board. */
#define QUORATE_FLASH_PAGE_BYTES 4096
#endif
#ifndef QUORATE_KEY_ROTATION /* 1 links the code for `old_key`. It may differ by board. */
#define QUORATE_KEY_ROTATION 0
#endif
#ifndef QUORATE_NODE_BYTES /* The library does not compile if a node needs more. */
#define QUORATE_NODE_BYTES                                                                       \
    (2 * QUORATE_WINDOW_BYTES + 3 * QUORATE_STATE_BYTES + 4 * QUORATE_COMMAND_BYTES +            \
     7 * QUORATE_FRAME_BYTES + QUORATE_MEMBERS * (576 + 16 * sizeof(void *)) +                   \
     4464 + 300 * sizeof(void *) + (QUORATE_MTU_BYTES < QUORATE_FRAME_BYTES) *                   \
     (QUORATE_MEMBERS + 1) * (QUORATE_FRAME_BYTES + 128) +                                       \
     QUORATE_KEY_ROTATION * (2 * QUORATE_FRAME_BYTES + 512 + 64 * sizeof(void *)))
#endif

#define QUORATE_MIX_(hash, size) ((uint32_t)(hash) * UINT32_C(16777619) + (uint32_t)(size))
/* A hash of the sizes, for quorate_config.sizes. */
#define QUORATE_SIZES                                                                            \
    QUORATE_MIX_(QUORATE_MIX_(QUORATE_MIX_(QUORATE_MIX_(QUORATE_MIX_(QUORATE_MIX_(QUORATE_MIX_(  \
    QUORATE_MIX_(QUORATE_MIX_(QUORATE_MIX_(1, QUORATE_STATE_BYTES), QUORATE_STATE_VERSION),      \
    QUORATE_COMMAND_BYTES), QUORATE_WINDOW_BYTES), QUORATE_FRAME_BYTES), QUORATE_MTU_BYTES),     \
    QUORATE_MEMBERS), QUORATE_FLASH_WORD_BYTES), QUORATE_FLASH_PAGE_BYTES), QUORATE_KEY_ROTATION)

/* quorate_strerror says what to do about each. Later versions may add more. */
enum {
    QUORATE_OK = 0,
    /* The function was refused, and has changed nothing. */
    QUORATE_ERR_ARGUMENT = -1,
    QUORATE_ERR_SIZES = -2,
    QUORATE_ERR_IDS = -3,
    QUORATE_ERR_SECRETS = -4,
    QUORATE_ERR_TIMERS = -5,
    QUORATE_ERR_NO_NODE = -6,
    QUORATE_ERR_RUNNING = -7,
    QUORATE_ERR_IN_CALLBACK = -8,
    QUORATE_ERR_BUSY = -9,
    QUORATE_ERR_TOKEN = -10,
    QUORATE_ERR_TIME = -11,
    QUORATE_ERR_NOT_READY = -12,
    QUORATE_ERR_LINK = -31,
    QUORATE_ERR_ON_TRIAL = -32,
    /* Results for `done`; quorate_execute also returns the first. Only after QUORATE_ERR_UNKNOWN
     * can the call have taken effect. */
    QUORATE_ERR_TOO_LARGE = -13,
    QUORATE_ERR_UNKNOWN = -14,
    QUORATE_ERR_STOPPED = -15,
    QUORATE_ERR_NOT_A_MEMBER = -16,
    QUORATE_ERR_NO_OTHER_VOTER = -17,
    QUORATE_ERR_OUTVOTED = -33,
    /* The node has stopped. From then on, every function returns this error except
     * those for events, quorate_cancel, quorate_forget and quorate_deinit. */
    QUORATE_ERR_FLASH = -18,
    QUORATE_ERR_DAMAGED = -19,
    QUORATE_ERR_FOREIGN = -20, /* Also a resized range, or a journal of version 1. */
    QUORATE_ERR_RANGE = -21,
    QUORATE_ERR_ROLLED_BACK = -22,
    QUORATE_ERR_SUPERSEDED = -23,
    QUORATE_ERR_DUPLICATE_ID = -24,
    QUORATE_ERR_UNREADABLE = -25,
    QUORATE_ERR_CONFIG = -26,
    QUORATE_ERR_FAULT = -27,
    QUORATE_ERR_PAGES = -28,
    QUORATE_ERR_WRONG_ID = -29,
    QUORATE_ERR_CONVERSION = -30
};

/* The kinds of link for quorate_preset, and what `rate` means for each. */
enum {
    QUORATE_LINK_ETHERNET = 0,   /* Or Wi-Fi. The rate is ignored. */
    QUORATE_LINK_CAN = 1,        /* Bits per second, 10,000 to 1,000,000. */
    QUORATE_LINK_IEEE802154 = 2, /* The rate is ignored. */
    QUORATE_LINK_LORA = 3,       /* The airtime of 64 bytes in microseconds, at least 1,000. */
    QUORATE_ON_BATTERY = 256     /* Add this to any of them: an idle group then sends nothing. Not with QUORATE_SMALL. */
};

enum { QUORATE_FOLLOWER = 0, QUORATE_CANDIDATE = 1, QUORATE_LEADER = 2 };
enum { QUORATE_NOBODY = 255 };

/* The kinds of event. Later versions may add more. */
enum {
    QUORATE_EVENT_LEADER_CHANGED = 1,    /* `node` leads, or QUORATE_NOBODY is known to. */
    QUORATE_EVENT_MEMBERS_CHANGED = 2,
    QUORATE_EVENT_REMOVED = 3,           /* See `is_removed`. A leader gets only `done`. */
    QUORATE_EVENT_WAITING_FOR_SEED = 4,  /* A first start needs all seeds, and joining needs one. */
    QUORATE_EVENT_UNAUTHENTIC = 5,       /* A frame has another key or sender, or is damaged. */
    QUORATE_EVENT_ADMISSION_REFUSED = 6, /* `node` cannot join; the group may be full. */
    QUORATE_EVENT_SNAPSHOT_REFUSED = 7,  /* It is damaged, or this node needs newer firmware. */
    QUORATE_EVENT_LINK_FAILED = 8,       /* A message was lost, as when `send` fails. */
    QUORATE_EVENT_FLASH_FAILED = 9,      /* The node restarts itself after a pause. */
    QUORATE_EVENT_FLASH_WORN = 10,       /* `detail` pages are bad; plan to replace the board. */
    QUORATE_EVENT_MAJORITY_LOST = 11,    /* `is_majority_lost` has become 1. */
    QUORATE_EVENT_CANNOT_REVERT = 12,    /* The node is on trial, but had to store the new format. */
    QUORATE_EVENT_RANGE_TOO_SMALL = 13,  /* With QUORATE_ERR_RANGE: it needs `detail` bytes. */
    QUORATE_EVENT_NOT_CURRENT = 14,      /* `is_current` has become 0. It may be 1 again by now. */
    QUORATE_EVENT_DIVERGED = 15,         /* The state differs from that of `node`. Either may be wrong. */
    QUORATE_EVENT_OUTVOTED = 16          /* See `is_outvoted`. Both repeat at each comparison. */
};

/* The memory of a node. It points into itself, so never copy, move or restore it. */
typedef struct {
    uint64_t opaque[(QUORATE_NODE_BYTES + 7) / 8]
#ifdef __GNUC__
        __attribute__((aligned(8)))
#endif
        ;
} quorate_node;

/* Fill it with quorate_preset, or leave it zero for Ethernet. If you set it yourself, allow ten round
 * trips with their flash writes and erases for an election timeout, and two heartbeats or more. Set
 * the first three fields, with heartbeat_ms < election_min_ms < election_max_ms. */
typedef struct {
    uint32_t election_min_ms, election_max_ms, heartbeat_ms;
    uint32_t quiet_ms;         /* A group that is idle for this long sends nothing. 0 means never. */
    uint32_t has_long_backoff; /* A board that cannot join asks more rarely, to save airtime. */
    uint32_t call_timeout_ms;  /* Cancel your calls after this. If you leave all zero, use 5,000. */
} quorate_timers;

typedef struct {
    uint32_t sizes;                  /* QUORATE_SIZES */
    /* Whole sectors that nothing else uses, two pages or more; the end is exclusive. Never change them. */
    uint32_t flash_start, flash_end;
    quorate_timers timers;
    uint8_t id;                      /* 0 to 254, and different on each board. */
    uint8_t seed_count;              /* 1 to QUORATE_MEMBERS. */
    uint8_t is_on_trial;             /* The bootloader can revert, until quorate_confirm_update, */
    uint8_t previous_version;        /* to firmware with this QUORATE_STATE_VERSION. */
    uint64_t entropy;                /* From a true random number generator, new at every init. */
    uint8_t key[32];                 /* Random, secret, and used only by this group. */
    /* NULL, or the 32 bytes that `key` replaces; see quorate_retire_old_key. It needs
     * QUORATE_KEY_ROTATION, which takes 128 more bytes in each half of the flash's range. */
    const uint8_t *old_key;

    /* Only quorate_poll calls these. A callback gets `context`, must return normally, and must not
     * keep its pointers, which may be unaligned. Those with a result return 0 for success. */
    void *context;
    /* `at` counts like flash_start. A read has any offset and length, a write whole words, and an
     * erase whole pages, which then read as 0xff. They return when the flash has finished. */
    int (*read)(void *context, uint32_t at, void *to, size_t len);
    int (*write)(void *context, uint32_t at, const void *from, size_t len);
    int (*erase)(void *context, uint32_t at, size_t len);
    /* Frames may be lost, repeated or reordered. The receiver must learn who sent one. All
     * fragments of a message come in a row, and a failure loses it, so queue them or wait. */
    int (*send)(void *context, uint8_t to, const void *frame, size_t len);
    /* Ends a call. `answer` is that of quorate_app_apply, or 0. In here, and in no other callback,
     * you may call quorate_peek and quorate_status. */
    void (*done)(void *context, uint32_t token, int result, uint32_t answer);

    /* The ids of all first members, the same on each. A board with a new id joins through one that
     * runs, so once the group exists, list its current members. One seed means a group of one. */
    uint8_t seeds[QUORATE_MEMBERS];
} quorate_config;

typedef struct {
    uint64_t term, commit;    /* Zero until the node knows its group. */
    uint32_t erases;          /* Of each page so far, estimated. Zero until the first write. */
    uint32_t bad_pages;       /* Pages that are skipped, at most four. */
    uint8_t role;             /* QUORATE_FOLLOWER, QUORATE_CANDIDATE or QUORATE_LEADER. */
    uint8_t leader;           /* An id, or QUORATE_NOBODY. */
    uint8_t is_voter;         /* After replacing a board, wait for this before the next. */
    /* The node has caught up with a leader, and keeps up with it. It is 0 in an election, and within
     * four election timeouts once the node does not hear its leader, is not heard, or falls behind.
     * In an idle group on batteries it means that the node was current when it fell asleep. */
    uint8_t is_current;
    /* All members run this QUORATE_STATE_VERSION or a later one, and none is on trial. A dead
     * member keeps it 0 until you remove it. With version 0 it is always 1. */
    uint8_t is_group_updated;
    uint8_t is_old_key_retired; /* The node has an `old_key`, and refuses it also after a reset. */
    uint8_t is_removed;       /* The node stays out, and its calls wait, until quorate_forget. */
    uint8_t is_majority_lost; /* No leader for 20 election timeouts: most are off, cut off or erased. */
    /* A majority of the voters has this QUORATE_STATE_VERSION, and agrees on another state. The node
     * is then not current, its reads end in QUORATE_ERR_OUTVOTED, and its commands take effect but
     * end in QUORATE_ERR_UNKNOWN. It still votes and stores. Remove the cause, and call quorate_forget.
     * Boards compare after a start and after changes, at most once in 20 election timeouts. */
    uint8_t is_outvoted;
} quorate_info;

typedef struct {
    uint32_t kind, node, detail;
} quorate_event;

/* The library asserts the same of its own types. */
#define QUORATE_ASSERT_(name, condition) typedef char quorate_assert_##name[(condition) ? 1 : -1]
QUORATE_ASSERT_(timers, sizeof(quorate_timers) == 24);
QUORATE_ASSERT_(config, offsetof(quorate_config, seeds) == 80 + 7 * sizeof(void *));
QUORATE_ASSERT_(info, offsetof(quorate_info, is_outvoted) == 32);
QUORATE_ASSERT_(event, sizeof(quorate_event) == 12);

/* YOU DEFINE THIS. It applies a committed command, and returns the answer for `done`.
 *
 * The state has QUORATE_STATE_BYTES and starts as zeros. Both pointers are aligned to 8. The bytes
 * are stored and sent as they are, so they hold no pointers and no uninitialised padding. The effect
 * must follow from the state and the command alone. Commands are applied again after a restart, so
 * drive outputs from quorate_peek while `is_current`, and not from here. */
uint32_t quorate_app_apply(void *state, const void *command, size_t len);

/* YOU DEFINE THIS if QUORATE_STATE_VERSION is above 0. quorate_execute calls it, and it returns the
 * version that introduced the aligned command. Earlier firmware stops at that command with
 * QUORATE_ERR_UNREADABLE until its update, so execute it only once `is_group_updated`. While this
 * board could revert to such firmware, quorate_execute returns QUORATE_ERR_ON_TRIAL. */
uint8_t quorate_app_command_version(const void *command, size_t len);

/* YOU DEFINE THIS if QUORATE_STATE_VERSION is above 0. It converts the unaligned state of an earlier
 * version into `state`, which is zeroed, and returns 0. A state may grow, but not shrink.
 *
 * Each board converts its own last snapshot, and applies the later commands again. One without a
 * snapshot starts from zeros, and converts nothing. So zeros must convert to zeros, old commands
 * must keep their effect, and only new commands may change a new field. Otherwise the boards'
 * states differ. Keep converting every earlier version. */
int quorate_app_upgrade(void *state, uint8_t version, const void *old, size_t len);

/* YOU DEFINE THIS if QUORATE_STATE_VERSION is above 0. It writes the state as the previous firmware
 * has it into `old`, sets `*version` to that firmware's, and returns its QUORATE_STATE_BYTES. `old`
 * has this firmware's QUORATE_STATE_BYTES, and is zeroed and aligned to 8.
 *
 * Snapshots keep that format until `is_group_updated`, so that old boards can catch up and a
 * bootloader can revert. It must undo quorate_app_upgrade exactly, or the node stops with
 * QUORATE_ERR_CONVERSION and keeps its journal. Return 0 to write the new format at once; on trial,
 * that too stops the node. */
size_t quorate_app_downgrade(const void *state, uint8_t *version, void *old);

/* Chooses the timers for a link and a number of boards. Give all boards the same. */
int quorate_preset(quorate_timers *timers, uint32_t link, uint32_t rate, uint8_t boards);

/* Makes a node in `bytes` of zeroed memory, such as a static. The first poll opens the flash. */
int quorate_init(quorate_node *node, size_t bytes, const quorate_config *config, size_t config_bytes);

/* Does the node's work. Call it after each function that changes the node, and at `*wake_us`.
 * That is UINT64_MAX if no timer runs, and may have passed when this returns, so check it before
 * you subtract. `now_us` never goes back, so widen 32-bit ticks. */
int quorate_poll(quorate_node *node, uint64_t now_us, uint64_t *wake_us);

/* Passes in a frame. The node holds one until the next poll, and is QUORATE_ERR_BUSY until then. */
int quorate_receive(quorate_node *node, uint8_t from, const void *frame, size_t len);

/* The four calls. They work at any member, and wait while there is no leader. After QUORATE_OK,
 * `done` gets your `token` exactly once, unless you cancel or deinit. Two calls with different tokens
 * can be in flight, and take effect in either order; a third is QUORATE_ERR_BUSY. */

/* Replicates a command, which takes effect at most once. */
int quorate_execute(quorate_node *node, uint32_t token, const void *command, size_t len);
/* A linearizable read: in `done`, quorate_peek has all that was acknowledged before this call. */
int quorate_read(quorate_node *node, uint32_t token);
/* Removes a member. A replacement with the same id needs no removal. */
int quorate_remove_member(quorate_node *node, uint32_t token, uint8_t id);
/* If this node leads, lets another one lead. Call it before an update or a shutdown. */
int quorate_transfer_leadership(quorate_node *node, uint32_t token);

/* Gives up a call, without `done`. It may still take effect. */
int quorate_cancel(quorate_node *node, uint32_t token);

/* Copies the first `len` bytes of this node's state, which may be stale. It is
 * QUORATE_ERR_NOT_READY before the first poll. */
int quorate_peek(quorate_node *node, void *state, size_t len);

/* `info_bytes` is sizeof(quorate_info). */
int quorate_status(quorate_node *node, quorate_info *info, size_t info_bytes);

/* Returns 1 and the oldest event, or 0 if there is none. Take them after each poll: newer events
 * displace older ones, except QUORATE_EVENT_REMOVED and QUORATE_EVENT_NOT_CURRENT. */
int quorate_next_any_event(quorate_node *node, quorate_event *event);

/* Ends the trial. Call it once the bootloader can no longer revert this firmware. */
int quorate_confirm_update(quorate_node *node);

/* Turns the comparing of states off until quorate_deinit, and ends `is_outvoted`. Call it on all
 * boards: while this one leads, no board compares. */
int quorate_stop_comparing(quorate_node *node);

/* A node with an `old_key` uses only that, until this is called or it hears a frame with the new
 * key. Then it refuses the old key for good, and so does each node that hears it. Call it at any
 * board once all have the new key and none can revert. It is QUORATE_ERR_ON_TRIAL if this one can.
 * Until then the old key opens the group. */
int quorate_retire_old_key(quorate_node *node);

/* Has the next poll delete the node's log and votes, and join as a new member. It works before the
 * first poll, and once the node has stopped, `is_removed` or `is_outvoted`, with no call in flight.
 * If the range is wrong or damaged, it returns that error. Do it to one board at a time, while a
 * majority runs. */
int quorate_forget(quorate_node *node);

/* Ends the node, which is as safe as a power cut, and zeroes its memory, the keys included. */
int quorate_deinit(quorate_node *node);

/* A static text for any number. */
const char *quorate_strerror(int error);
/* A static text for any kind of event. */
const char *quorate_event_text(uint32_t kind);

#ifdef __cplusplus
}
#endif

#endif
