dz_layer(supervisor SOURCES choice.c driver.c info.c process.c selectors.c starts.c USES dz_machine)
