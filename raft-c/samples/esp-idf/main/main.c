/* A board on ESP-IDF, with its journal in the partition `quorate`. */
#include "board.h"
#include "esp_partition.h"
#include "esp_random.h"
#include "node.h"
#include "port.h"

static const esp_partition_t *partition;

int port_read(void *context, uint32_t at, void *to, size_t len) { return esp_partition_read(partition, at, to, len); }

int port_write(void *context, uint32_t at, const void *from, size_t len) {
    return esp_partition_write(partition, at, from, len);
}

int port_erase(void *context, uint32_t at, size_t len) { return esp_partition_erase_range(partition, at, len); }

bool port_open(uint8_t id, uint32_t address, port_flash *flash) {
    if (!board_open(id, address)) return false;
    partition = esp_partition_find_first(ESP_PARTITION_TYPE_DATA, ESP_PARTITION_SUBTYPE_ANY, "quorate");
    /* An encrypted partition does not read as 0xff when it is erased. */
    if (!partition || partition->encrypted) return false;
    *flash = (port_flash){.bytes = partition->size, .sector_bytes = partition->erase_size, .word_bytes = 1};
    return true;
}

/* It is random only while the radio is on, which board_open has seen to. */
uint64_t port_entropy(void) {
    uint64_t entropy;
    esp_fill_random(&entropy, sizeof entropy);
    return entropy;
}

void app_main(void) {
    uint8_t id = board_id();
    /* Returning ends only this task. On a chip, `exit` would abort and reset, again and again. */
    if (node_start(id)) app_run(id);
}
