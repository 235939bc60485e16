/* A board on Zephyr, with Ethernet, and with its journal in the devicetree's `quorate_partition`. */
#include <netinet/in.h>
#include <zephyr/drivers/flash.h>
#include <zephyr/kernel.h>
#include <zephyr/net/net_if.h>
#include <zephyr/random/random.h>
#include <zephyr/storage/flash_map.h>

#include "node.h"
#include "port.h"

/* The macro's name in earlier versions of Zephyr. */
#ifndef PARTITION_ID
#define PARTITION_ID FIXED_PARTITION_ID
#endif

#if !DT_NODE_EXISTS(DT_NODELABEL(quorate_partition))
#error "give this board a quorate_partition and its sizes, as the folder boards does for nucleo_f429zi"
#endif

K_MSGQ_DEFINE(queue, sizeof(node_input), QUEUE_LENGTH, __alignof__(node_input));
static K_THREAD_STACK_DEFINE(node_stack, NODE_STACK_BYTES);
static K_THREAD_STACK_DEFINE(receiver_stack, RECEIVER_STACK_BYTES);
static const struct flash_area *partition;

int port_read(void *context, uint32_t at, void *to, size_t len) { return flash_area_read(partition, at, to, len); }

int port_write(void *context, uint32_t at, const void *from, size_t len) { return flash_area_write(partition, at, from, len); }

int port_erase(void *context, uint32_t at, size_t len) { return flash_area_erase(partition, at, len); }

static bool open_partition(port_flash *flash) {
    struct flash_pages_info sector;
    if (flash_area_open(PARTITION_ID(quorate_partition), &partition) != 0) return false;
    *flash = (port_flash){.bytes = partition->fa_size, .word_bytes = flash_area_align(partition)};
    /* The sectors of some chips differ in size, and the largest counts. */
    uint32_t at;
    for (at = 0; at < flash->bytes; at += sector.size) {
        if (flash_get_page_info_by_offs(flash_area_get_device(partition), partition->fa_off + at, &sector) != 0) return false;
        if (sector.start_offset != partition->fa_off + at) return false;
        flash->sector_bytes = MAX(flash->sector_bytes, sector.size);
    }
    return at == flash->bytes && flash_area_erased_val(partition) == 0xff;
}

bool port_open(uint8_t id, uint32_t address, port_flash *flash) {
    struct net_if *interface = net_if_get_default();
    struct in_addr own = {.s_addr = address}, netmask = {.s_addr = htonl(0xffffff00)};
    return open_partition(flash) && interface && net_if_ipv4_addr_add(interface, &own, NET_ADDR_MANUAL, 0) &&
           net_if_ipv4_set_netmask_by_addr(interface, &own, &netmask);
}

uint64_t port_entropy(void) {
    uint64_t entropy;
    return sys_csrand_get(&entropy, sizeof entropy) == 0 ? entropy : 0;
}

static void run_task(void *task, void *unused, void *also_unused) { ((void (*)(void *))task)(NULL); }

bool port_spawn(void (*node)(void *), void (*receiver)(void *)) {
    static struct k_thread node_thread, receiver_thread;
    k_thread_create(&node_thread, node_stack, K_THREAD_STACK_SIZEOF(node_stack), run_task, (void *)node, NULL, NULL,
                    K_PRIO_PREEMPT(3), 0, K_NO_WAIT);
    k_thread_create(&receiver_thread, receiver_stack, K_THREAD_STACK_SIZEOF(receiver_stack), run_task, (void *)receiver,
                    NULL, NULL, K_PRIO_PREEMPT(2), 0, K_NO_WAIT);
    return true;
}

bool port_put(const node_input *input) { return k_msgq_put(&queue, input, K_NO_WAIT) == 0; }

bool port_take(node_input *input, uint32_t millis) { return k_msgq_get(&queue, input, K_MSEC(millis)) == 0; }

uint64_t port_now_us(void) { return k_ticks_to_us_floor64(k_uptime_ticks()); }

void port_sleep_ms(uint32_t millis) { k_msleep(millis); }

int main(void) {
    if (node_start(CONFIG_SAMPLE_ID)) app_run(CONFIG_SAMPLE_ID);
    return 0;
}
