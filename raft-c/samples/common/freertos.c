/* The tasks, the queue and the time of FreeRTOS, also for ESP-IDF. */
#include "port.h"

#ifdef ESP_PLATFORM
#include "freertos/FreeRTOS.h"
#include "freertos/queue.h"
#include "freertos/task.h"
#else
#include "FreeRTOS.h"
#include "queue.h"
#include "task.h"
#endif

#ifdef __linux__
/* A task is a thread there, and its C library needs much more. */
#define DEPTH(bytes) (8 * (bytes))
/* A task that waits for a socket counts as running there, so it must not come before others. */
#define RECEIVER_PRIORITY 1
#else
#define DEPTH(bytes) ((bytes) / sizeof(StackType_t))
#define RECEIVER_PRIORITY 4
#endif

static QueueHandle_t queue;

static TickType_t ticks(uint32_t millis) { return (TickType_t)(((uint64_t)millis * configTICK_RATE_HZ + 999) / 1000); }

bool port_spawn(void (*node)(void *), void (*receiver)(void *)) {
    queue = xQueueCreate(QUEUE_LENGTH, sizeof(node_input));
    return queue && xTaskCreate(node, "quorate", DEPTH(NODE_STACK_BYTES), NULL, 3, NULL) == pdPASS &&
           xTaskCreate(receiver, "receiver", DEPTH(RECEIVER_STACK_BYTES), NULL, RECEIVER_PRIORITY, NULL) == pdPASS;
}

bool port_put(const node_input *input) { return xQueueSend(queue, input, 0) == pdTRUE; }

bool port_take(node_input *input, uint32_t millis) { return xQueueReceive(queue, input, ticks(millis)) == pdTRUE; }

/* The tick count wraps, so this adds up its steps. */
uint64_t port_now_us(void) {
    static uint64_t total;
    total += (TickType_t)(xTaskGetTickCount() - (TickType_t)total);
    return total * 1000000 / configTICK_RATE_HZ;
}

void port_sleep_ms(uint32_t millis) { vTaskDelay(ticks(millis)); }
