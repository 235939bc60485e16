/* ESP-IDF's linux target: the id is in BOARD_ID, and the flash is a file in the current folder. */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "board.h"
#include "esp_private/partition_linux.h"
#include "sdkconfig.h"

uint8_t board_id(void) {
    const char *text = getenv("BOARD_ID");
    setvbuf(stdout, NULL, _IOLBF, 0);
    return text ? (uint8_t)atoi(text) : CONFIG_SAMPLE_ID;
}

/* ESP-IDF makes a blank flash with the partition table only as a temporary file, so this copies it. */
static bool create_flash(const char *name) {
    const uint8_t *blank;
    if (esp_partition_file_mmap(&blank) != ESP_OK) return false;
    size_t bytes = esp_partition_get_file_mmap_ctrl_act()->flash_file_size;
    char unfinished[32];
    snprintf(unfinished, sizeof unfinished, "%s.new", name);
    FILE *file = fopen(unfinished, "wb");
    if (!file) return false;
    bool is_written = fwrite(blank, 1, bytes, file) == bytes;
    is_written &= fclose(file) == 0;
    esp_partition_get_file_mmap_ctrl_input()->remove_dump = true;
    return esp_partition_file_munmap() == ESP_OK && is_written && rename(unfinished, name) == 0;
}

bool board_open(uint8_t id, uint32_t address) {
    char name[16];
    snprintf(name, sizeof name, "flash-%u.bin", id);
    if (access(name, F_OK) != 0 && !create_flash(name)) return false;
    esp_partition_file_mmap_ctrl_t *input = esp_partition_get_file_mmap_ctrl_input();
    snprintf(input->flash_file_name, sizeof input->flash_file_name, "%s", name);
    return true;
}
