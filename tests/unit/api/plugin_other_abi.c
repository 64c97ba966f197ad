/* plugin_other_abi.c - a plug-in that appears to have been built with another version of dozor.h. */
#include <stdlib.h>

extern const unsigned dozor_plugin_abi;
int dozor_plugin(void *host);

const unsigned dozor_plugin_abi = 1000000;

int dozor_plugin(void *host)
{
    (void)host;
    abort();
}
