/* net_switch.c - a network for tests: net_switch COUNT
 * Creates COUNT network namespaces, each with one interface and the address 10.77.0.N. A switch joins them, and delays, drops and
 * cuts traffic. It runs in user space because not every kernel has netem. The program prints "ready PID FD...", and `nsenter
 * --net=/proc/PID/fd/FD` with the N-th FD runs a node in the N-th namespace. It reads one command per line from standard input, and
 * exits at EOF:
 *     delay MS JITTER_MS      loss PERCENT      cut FROM TO (one way)      heal (no cuts) */
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/if_tun.h>
#include <net/if.h>
#include <poll.h>
#include <sched.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#define PLACES_MAX   16
#define PACKET_BYTES 1600

struct packet {
    struct packet *next;
    uint64_t due_ns;
    int to;
    ssize_t len;
    uint8_t data[PACKET_BYTES];
};

static struct {
    int count;
    int port[PLACES_MAX]; /* the other end of each interface */
    bool cut[PLACES_MAX][PLACES_MAX];
    double delay_ms, jitter_ms, loss;
    struct packet *waiting; /* sorted by due_ns */
} net;

static void must(bool done, const char *what)
{
    if (done)
        return;
    printf("unavailable: %s: %s\n", what, strerror(errno));
    exit(1);
}

static uint64_t now_ns(void)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * 1000000000u + (uint64_t)t.tv_nsec;
}

/* --- namespaces --- */

static void raise_interface(int control, const char *name, int number)
{
    struct ifreq request = {0};
    struct sockaddr_in address = {.sin_family = AF_INET,
                                  .sin_addr.s_addr = htonl(0x0a4d0000u + (uint32_t)number)};
    snprintf(request.ifr_name, sizeof request.ifr_name, "%s", name);
    if (number) {
        memcpy(&request.ifr_addr, &address, sizeof address);
        must(ioctl(control, SIOCSIFADDR, &request) == 0, "an address");
        address.sin_addr.s_addr = htonl(0xffffff00u);
        memcpy(&request.ifr_netmask, &address, sizeof address);
        must(ioctl(control, SIOCSIFNETMASK, &request) == 0, "a netmask");
    }
    request.ifr_flags = IFF_UP;
    must(ioctl(control, SIOCSIFFLAGS, &request) == 0, "an interface");
}

/* Creates a namespace, enters it, and returns its file descriptor. */
static int open_place(int number)
{
    must(unshare(CLONE_NEWNET) == 0, "a network namespace");
    int place = open("/proc/self/ns/net", O_RDONLY);
    int control = socket(AF_INET, SOCK_DGRAM, 0);
    int port = open("/dev/net/tun", O_RDWR | O_NONBLOCK);
    struct ifreq request = {.ifr_name = "net0", .ifr_flags = IFF_TUN | IFF_NO_PI};
    must(place >= 0 && control >= 0 && port >= 0 && ioctl(port, TUNSETIFF, &request) == 0, "/dev/net/tun");
    raise_interface(control, "lo", 0);
    raise_interface(control, "net0", number);
    close(control);
    net.port[number - 1] = port;
    return place;
}

/* --- packets --- */

/* Queues a packet after all packets that are due no later, so equal delays preserve the order. */
static void put(struct packet *p)
{
    struct packet **at = &net.waiting;
    while (*at && (*at)->due_ns <= p->due_ns)
        at = &(*at)->next;
    p->next = *at;
    *at = p;
}

/* Returns the index of the receiver of an IPv4 packet for 10.77.0.N, or -1 for other traffic, such as the kernel's own. */
static int receiver(const struct packet *p)
{
    if (p->len < 20 || p->data[0] >> 4 != 4 || p->data[16] != 10 || p->data[17] != 77 || p->data[18] != 0)
        return -1;
    return p->data[19] >= 1 && p->data[19] <= net.count ? p->data[19] - 1 : -1;
}

static void take_packets(int from)
{
    for (;;) {
        struct packet *p = malloc(sizeof *p);
        must(p != NULL, "memory");
        p->len = read(net.port[from], p->data, sizeof p->data);
        if (p->len <= 0) {
            free(p);
            return;
        }
        p->to = receiver(p);
        if (p->to < 0 || net.cut[from][p->to] || drand48() * 100 < net.loss) {
            free(p);
            continue;
        }
        double ms = net.delay_ms + net.jitter_ms * drand48();
        p->due_ns = now_ns() + (uint64_t)(ms * 1e6);
        put(p);
    }
}

static void deliver_due(void)
{
    while (net.waiting && net.waiting->due_ns <= now_ns()) {
        struct packet *p = net.waiting;
        net.waiting = p->next;
        if (write(net.port[p->to], p->data, (size_t)p->len) < 0 && errno != EAGAIN)
            must(false, "a packet");
        free(p);
    }
}

/* --- commands --- */

static void obey(const char *line)
{
    int from, to;
    if (sscanf(line, "delay %lf %lf", &net.delay_ms, &net.jitter_ms) == 2 ||
        sscanf(line, "loss %lf", &net.loss) == 1)
        return;
    if (sscanf(line, "cut %d %d", &from, &to) == 2 && from >= 1 && from <= net.count && to >= 1 &&
        to <= net.count)
        net.cut[from - 1][to - 1] = true;
    else if (strncmp(line, "heal", 4) == 0)
        memset(net.cut, 0, sizeof net.cut);
    else
        fprintf(stderr, "net_switch: what is '%s'?\n", line);
}

/* Executes the available commands. Returns false at EOF. */
static bool take_commands(void)
{
    static char text[1024];
    static size_t len;
    ssize_t got = read(STDIN_FILENO, text + len, sizeof text - 1 - len);
    if (got <= 0)
        return false;
    len += (size_t)got;
    text[len] = 0;
    for (char *end; (end = strchr(text, '\n')) != NULL;) {
        *end = 0;
        obey(text);
        len -= (size_t)(end + 1 - text);
        memmove(text, end + 1, len + 1);
    }
    return true;
}

static int until_next_ms(void)
{
    if (!net.waiting)
        return -1;
    uint64_t now = now_ns();
    return net.waiting->due_ns <= now ? 0 : (int)((net.waiting->due_ns - now) / 1000000u + 1);
}

int main(int argc, char **argv)
{
    struct pollfd polled[PLACES_MAX + 1];
    net.count = argc == 2 ? atoi(argv[1]) : 0;
    if (net.count < 1 || net.count > PLACES_MAX) {
        fprintf(stderr, "usage: net_switch COUNT\n");
        return 2;
    }
    int places[PLACES_MAX];
    for (int i = 0; i < net.count; i++)
        places[i] = open_place(i + 1);
    printf("ready %d", (int)getpid());
    for (int i = 0; i < net.count; i++)
        printf(" %d", places[i]);
    printf("\n");
    fflush(stdout);
    for (;;) {
        for (int i = 0; i < net.count; i++)
            polled[i] = (struct pollfd){.fd = net.port[i], .events = POLLIN};
        polled[net.count] = (struct pollfd){.fd = STDIN_FILENO, .events = POLLIN};
        if (poll(polled, (nfds_t)net.count + 1, until_next_ms()) < 0 && errno != EINTR)
            must(false, "poll");
        if (polled[net.count].revents && !take_commands())
            return 0;
        for (int i = 0; i < net.count; i++)
            if (polled[i].revents & POLLIN)
                take_packets(i);
        deliver_due();
    }
}
