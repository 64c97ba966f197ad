dz_layer(supervisor SOURCES choice.c driver.c info.c info_events.c info_log.c process.c selectors.c starts.c USES dz_machine)
