/* decoder.c - a plug-in with the behaviour "decoder", which receives the frames of a camera. A timerfd
 * simulates the camera, and the behaviour's argument is the frame rate. A call returns the number of frames
 * since the previous call. */
#define _POSIX_C_SOURCE 200809L
#include <dozor.h>

#include <errno.h>
#include <stdlib.h>
#include <sys/timerfd.h>
#include <unistd.h>

struct decoder {
    int camera;
    int64_t frames;
};

static void decoder_free(void *state)
{
    struct decoder *decoder = state;
    if (decoder->camera >= 0)
        close(decoder->camera);
    free(decoder);
}

static int open_camera(dz_context *context, struct decoder *decoder, int64_t fps)
{
    struct timespec period = {.tv_nsec = 1000000000 / fps};
    decoder->camera = timerfd_create(CLOCK_MONOTONIC, TFD_NONBLOCK | TFD_CLOEXEC);
    if (decoder->camera < 0 ||
        timerfd_settime(decoder->camera, 0, &(struct itimerspec){period, period}, NULL))
        return dz_context_fail(context, -errno, "cannot open the camera");
    return dz_context_watch_fd(context, decoder->camera, DZ_READABLE);
}

static int decoder_init(dz_context *context, dz_reader *args, void **state)
{
    uint32_t count;
    int64_t fps;
    if (!dz_reader_array(args, &count) || count != 1 || !dz_reader_int(args, &fps) || fps < 2 || fps > 1000)
        return dz_context_fail(context, DZ_ERROR_BAD_ARGUMENT, "expected 2 to 1000 frames a second");

    struct decoder *decoder = calloc(1, sizeof *decoder);
    if (!decoder)
        return DZ_ERROR_OUT_OF_MEMORY;

    int err = open_camera(context, decoder, fps);
    if (err)
        decoder_free(decoder); /* free_state does not run after a failed init */
    else
        *state = decoder;
    return err;
}

/* Runs when the camera's descriptor is readable. A watch delivers only one message, so this callback renews
 * the watch. */
static int decoder_info(dz_context *context, void *state, dz_reader *message)
{
    struct decoder *decoder = state;
    uint64_t frames;
    (void)message;
    if (read(decoder->camera, &frames, sizeof frames) == sizeof frames)
        decoder->frames += (int64_t)frames;
    return dz_context_watch_fd(context, decoder->camera, DZ_READABLE);
}

static int decoder_call(dz_context *context, void *state, dz_reader *message, dz_from from, dz_builder *reply)
{
    struct decoder *decoder = state;
    (void)context;
    (void)from;
    if (!dz_reader_is(message, "frames"))
        return DZ_UNHANDLED;

    dz_builder_int(reply, decoder->frames);
    decoder->frames = 0;
    return 0;
}

int dozor_plugin(dz_host *host)
{
    static const dz_native_behavior decoder = {.size = sizeof decoder,
                                               .init = decoder_init,
                                               .call = decoder_call,
                                               .info = decoder_info,
                                               .free_state = decoder_free};
    return dz_host_register_behavior(host, "decoder", &decoder);
}
