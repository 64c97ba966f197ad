/* sensor.c - a plug-in with a durable behaviour for each device. It saves the last plausible temperature. */
#include <dozor.h>

#include <stdio.h>
#include <stdlib.h>

/* The behaviour's user data. To support another kind of device, register the same callbacks under another
 * name, with another range. */
struct range {
    double lowest, highest;
};

struct sensor {
    double celsius;
    int64_t readings;
};

static int sensor_init(dz_context *context, dz_reader *args, void **state)
{
    (void)context, (void)args;
    *state = calloc(1, sizeof(struct sensor));
    return *state ? 0 : DZ_ERROR_OUT_OF_MEMORY;
}

/* The message is a temperature. The reply is the number of readings, and is sent after the commit. */
static int sensor_call(dz_context *context, void *state, dz_reader *message, dz_from from, dz_builder *reply)
{
    const struct range *range = dz_context_user_data(context);
    struct sensor *sensor = state;
    double celsius;
    if (!dz_reader_number(message, &celsius))
        return DZ_UNHANDLED;
    if (!(celsius >= range->lowest && celsius <= range->highest)) { /* also true for NaN */
        char text[80];
        snprintf(text, sizeof text, "a reading must be from %g to %g", range->lowest, range->highest);
        return dz_context_reply_error(context, from, "out_of_range", text, NULL);
    }
    sensor->celsius = celsius;
    dz_builder_int(reply, ++sensor->readings);
    return 0;
}

static int sensor_save(dz_context *context, const void *state, dz_builder *value)
{
    const struct sensor *sensor = state;
    (void)context;
    dz_builder_map(value, 2);
    dz_builder_string(value, "celsius");
    dz_builder_number(value, sensor->celsius);
    dz_builder_string(value, "readings");
    dz_builder_int(value, sensor->readings);
    return 0;
}

static int sensor_load(dz_context *context, void *state, dz_reader *value)
{
    struct sensor *sensor = state;
    dz_reader celsius, readings;
    dz_reader_find(value, "celsius", &celsius);
    dz_reader_find(value, "readings", &readings);
    if (!dz_reader_number(&celsius, &sensor->celsius) || !dz_reader_int(&readings, &sensor->readings))
        return dz_context_fail(context, DZ_ERROR_BAD_FORMAT, "the record lacks celsius or readings");
    return 0;
}

int dozor_plugin(dz_host *host)
{
    static struct range outdoors = {.lowest = -60, .highest = 60};
    static const char *const indexes[] = {"celsius", NULL};
    static const dz_native_behavior sensor = {
        .size = sizeof sensor,
        .init = sensor_init,
        .call = sensor_call,
        .free_state = free,
        .save = sensor_save,
        .load = sensor_load,
        .user_data = &outdoors,
        .indexes = indexes,
    };
    return dz_host_register_behavior(host, "sensor", &sensor);
}
