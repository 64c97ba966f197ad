/* tls_types.h - the types that all parts of TLS share. */
#ifndef NET_TLS_TYPES_H
#define NET_TLS_TYPES_H

#include <time.h>

struct tls_context;
struct tls;

/* May replace the certificate of a server's session. An error code fails the handshake. */
typedef int tls_chooser(void *ctx, struct tls *t);

#define TLS_MAX_CHAIN 8
struct tls_certificate {
    char name[160]; /* the subject */
    const char *file;
    time_t not_before, not_after;
};

#endif
