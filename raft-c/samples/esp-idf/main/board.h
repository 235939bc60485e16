/* What differs between a chip, in wifi.c, and the linux target, in linux.c. */
#include <stdbool.h>
#include <stdint.h>

uint8_t board_id(void);
/* Prepares the network and the flash. */
bool board_open(uint8_t id, uint32_t address);
