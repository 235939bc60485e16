/* A chip: a Wi-Fi station with a fixed address. Raft repeats what is lost while it reconnects. */
#include "board.h"
#include "esp_event.h"
#include "esp_netif.h"
#include "esp_wifi.h"
#include "nvs_flash.h"
#include "sdkconfig.h"

/* Logs a failure and returns. ESP_ERROR_CHECK would abort, and reset the chip without end. */
#define TRY(call)                                                        \
    do {                                                                 \
        if (ESP_ERROR_CHECK_WITHOUT_ABORT(call) != ESP_OK) return false; \
    } while (0)

uint8_t board_id(void) { return CONFIG_SAMPLE_ID; }

static void on_wifi(void *unused, esp_event_base_t base, int32_t event, void *data) {
    if (event == WIFI_EVENT_STA_START || event == WIFI_EVENT_STA_DISCONNECTED) esp_wifi_connect();
}

bool board_open(uint8_t id, uint32_t address) {
    esp_netif_ip_info_t ip = {.ip.addr = address, .netmask.addr = ESP_IP4TOADDR(255, 255, 255, 0)};
    wifi_init_config_t driver = WIFI_INIT_CONFIG_DEFAULT();
    wifi_config_t station = {.sta = {.ssid = CONFIG_SAMPLE_WIFI_SSID, .password = CONFIG_SAMPLE_WIFI_PASSWORD}};

    TRY(nvs_flash_init());
    TRY(esp_netif_init());
    TRY(esp_event_loop_create_default());
    esp_netif_t *interface = esp_netif_create_default_wifi_sta();
    TRY(esp_netif_dhcpc_stop(interface));
    TRY(esp_netif_set_ip_info(interface, &ip));

    TRY(esp_wifi_init(&driver));
    TRY(esp_event_handler_register(WIFI_EVENT, ESP_EVENT_ANY_ID, on_wifi, NULL));
    TRY(esp_wifi_set_mode(WIFI_MODE_STA));
    TRY(esp_wifi_set_config(WIFI_IF_STA, &station));
    /* A sleeping radio would delay heartbeats by a beacon interval. */
    TRY(esp_wifi_set_ps(WIFI_PS_NONE));
    return esp_wifi_start() == ESP_OK;
}
