/* A board on FreeRTOS's POSIX port. FreeRTOS has no flash driver, so the partition is a file: put
 * your chip's driver into these functions. For sockets on a board, use lwIP. */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

#include "FreeRTOS.h"
#include "node.h"
#include "port.h"
#include "task.h"

enum { SECTOR_BYTES = 4096, PARTITION_BYTES = 8 * SECTOR_BYTES };

static int partition;

int port_read(void *context, uint32_t at, void *to, size_t len) {
    (void)context;
    return pread(partition, to, len, at) != (ssize_t)len;
}

int port_write(void *context, uint32_t at, const void *from, size_t len) {
    (void)context;
    return pwrite(partition, from, len, at) != (ssize_t)len || fdatasync(partition) != 0;
}

int port_erase(void *context, uint32_t at, size_t len) {
    static uint8_t blank[SECTOR_BYTES];
    memset(blank, 0xff, sizeof blank);
    for (size_t done = 0; done < len; done += sizeof blank) {
        if (port_write(context, at + (uint32_t)done, blank, sizeof blank) != 0) return 1;
    }
    return 0;
}

bool port_open(uint8_t id, uint32_t address, port_flash *flash) {
    char name[32];
    (void)address;
    snprintf(name, sizeof name, "flash-%u.bin", id);
    partition = open(name, O_RDWR | O_CREAT, 0600);
    *flash = (port_flash){.bytes = PARTITION_BYTES, .sector_bytes = SECTOR_BYTES, .word_bytes = 1};
    /* A new file reads as zeros, which the library takes for unused. */
    return partition >= 0 && ftruncate(partition, PARTITION_BYTES) == 0;
}

uint64_t port_entropy(void) {
    uint64_t entropy;
    return getentropy(&entropy, sizeof entropy) == 0 ? entropy : 0;
}

static void main_task(void *unused) {
    const char *text = getenv("BOARD_ID");
    uint8_t id = text ? (uint8_t)atoi(text) : 0;
    (void)unused;
    if (!node_start(id)) exit(1);
    app_run(id);
    vTaskDelete(NULL);
}

int main(void) {
    setvbuf(stdout, NULL, _IOLBF, 0);
    xTaskCreate(main_task, "main", configMINIMAL_STACK_SIZE, NULL, 2, NULL);
    vTaskStartScheduler();
}
