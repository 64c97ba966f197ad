/* join.c - a program that joins a cluster, with the secret in the file "secret": join PORT SEED */
#include <dozor.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Reads the first line without its line end, as dozor does. */
static bool read_secret(const char *path, char *secret, int size)
{
    FILE *file = fopen(path, "r");
    if (!file)
        return false;

    bool has_line = fgets(secret, size, file) != NULL;
    fclose(file);
    if (has_line)
        secret[strcspn(secret, "\r\n")] = '\0';
    return has_line;
}

static int join(dz_host *host, const char *secret, long port, const char *seed)
{
    dz_builder *config = dz_builder_new();
    dz_builder_map(config, 4);
    dz_builder_string(config, "node_name");
    dz_builder_string(config, "app");
    dz_builder_string(config, "port");
    dz_builder_int(config, port);
    dz_builder_string(config, "secret");
    dz_builder_string(config, secret);
    dz_builder_string(config, "seeds");
    dz_builder_array(config, 1);
    dz_builder_string(config, seed);

    dz_future *future = dz_future_new();
    dz_reader reply;
    dz_host_cluster_start(host, config, dz_future_done, future);
    int err = dz_future_wait(future, &reply);
    if (err) {
        char cause[512];
        dz_reader_print(&reply, cause, sizeof cause);
        fprintf(stderr, "join: %s\n", cause);
    }

    dz_future_free(future);
    dz_builder_free(config);
    return err;
}

int main(int argc, char **argv)
{
    if (argc != 3) {
        fputs("usage: join PORT SEED\n", stderr);
        return 2;
    }

    char secret[256];
    if (!read_secret("secret", secret, sizeof secret)) {
        fputs("join: cannot read the secret\n", stderr);
        return 1;
    }

    dz_host *host;
    int err = dz_host_new(&host, NULL);
    if (!err)
        err = dz_host_start(host);
    if (err)
        fprintf(stderr, "join: %s\n", dz_error_text(err));
    else
        err = join(host, secret, strtol(argv[1], NULL, 10), argv[2]);

    int code = err ? 1 : dz_host_wait(host);
    dz_host_free(host);
    return code;
}
