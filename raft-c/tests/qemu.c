/* The tests on QEMU's Cortex-M4F; of the C library they use only memcpy and its kin. They also measure the stack. */
#include "boards.h"

enum { WRITE0 = 4, EXIT = 0x18, SUCCESS = 0x20026, STACK_WORDS = 4096, PAINT = 0x5a5a5a5a };
enum { STACK_BYTES_MAX = 4096 };

static volatile uint32_t stack[STACK_WORDS] __attribute__((aligned(8)));

static void semihost(uint32_t operation, uintptr_t argument) {
    register uint32_t r0 __asm__("r0") = operation;
    register uintptr_t r1 __asm__("r1") = argument;
    __asm__ volatile("bkpt 0xab" : "+r"(r0) : "r"(r1) : "memory");
}

void fail(const char *why) {
    semihost(WRITE0, (uintptr_t)why);
    for (;;) semihost(EXIT, 0);
}

void print(const char *name, uint32_t value) {
    char text[16] = {[13] = '\n'}, *at = text + 13;
    do *--at = (char)('0' + value % 10); while (value /= 10);
    *--at = ' ', *--at = ':';
    semihost(WRITE0, (uintptr_t)name), semihost(WRITE0, (uintptr_t)at);
}

/* The deepest use of the stack by `test`, with its own frames and those of the callbacks. */
static void measure(const char *name, void (*test)(void)) {
    volatile uint32_t *top, *at;
    __asm__ volatile("mov %0, sp" : "=r"(top));
    for (at = stack; at < top; at++) *at = PAINT;
    test();
    for (at = stack; *at == PAINT; at++) {}
    print(name, 4 * (uint32_t)(top - at));
    CHECK(4 * (top - at) <= STACK_BYTES_MAX);
}

static void init(void) {
    static const uint8_t old_key[32] = {8};
    boards->config.old_key = old_key;
    switch_on(boards);
}

static void serve(void) { random_histories(1, 3); }

void reset(void) {
    /* Turns the FPU on. QEMU has loaded the variables. */
    *(volatile uint32_t *)0xe000ed88 |= 0xf << 20;
    __asm__ volatile("dsb\nisb");
    print("bytes of a node", sizeof(quorate_node));
    cases();
    is_reentering = false;
    new_group(1), switch_off(boards);
    measure("stack of quorate_init", init);
    measure("stack of the histories", serve);
    semihost(EXIT, SUCCESS);
}

static void fault(void) { fail("the CPU has faulted\n"); }

__attribute__((section(".vectors"))) const struct {
    volatile void *stack;
    void (*handlers[3])(void);
} vectors = {stack + STACK_WORDS, {reset, fault, fault}};
