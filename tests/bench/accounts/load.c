/* load.c - HTTP load for the accounts service: load PORT ACCOUNTS SECONDS read|pay|pay_once|transfer|fund|sum [restate]
 * Each of 64 connections sends a request for a random account, and the next one when it has the response.
 * `pay_once` adds an Idempotency-Key. `transfer` moves one cent to another random account.
 * `fund` pays into every account once, and `sum` reads every account once, whatever SECONDS is.
 * The result `weighted` is the sum of each account's number times its balance. After `transfer`, it is the
 * amount by which that sum must have changed.
 * With `restate`, each URL ends with the name of a handler, as Restate's ingress requires.
 * Fails: on any response but 200 with a balance. */
#include <arpa/inet.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <time.h>

#define CONNECTIONS 64
#define TIMEOUT_MS  30000
#define MAX_SAMPLES 4000000

struct client {
    int fd;
    long account;
    double sent_at;
    size_t len;
    char response[1024];
};

static double latencies[MAX_SAMPLES];
static long accounts, transferred;
static bool is_restate;

static void fail(const char *what, const char *detail)
{
    fprintf(stderr, "load: %s %s\n", what, detail);
    exit(1);
}

static double now_s(void)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

static void open_client(struct client *c, int port, int epoll)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons((uint16_t)port)};
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = c};
    int one = 1;
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    c->fd = socket(AF_INET, SOCK_STREAM, 0);
    if (c->fd < 0 || connect(c->fd, (struct sockaddr *)&address, sizeof address))
        fail("cannot connect", "");
    setsockopt(c->fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
    epoll_ctl(epoll, EPOLL_CTL_ADD, c->fd, &event);
}

static void send_request(struct client *c, const char *kind, long account)
{
    char request[512], key[64] = "", body[64] = "";
    const char *route = is_restate ? "/pay" : "";
    int len;
    if (strcmp(kind, "pay_once") == 0)
        snprintf(key, sizeof key, "Idempotency-Key: %08lx%08lx%08lx\r\n", random(), random(), random());
    if (strcmp(kind, "transfer") == 0) {
        long to = (account + 1 + random() % (accounts - 1)) % accounts;
        snprintf(body, sizeof body, "{\"to\":\"%ld\",\"cents\":1}", to);
        route = "/transfers";
        transferred += to - account;
    } else if (strcmp(kind, "fund") == 0) {
        strcpy(body, "{\"pay\":1000000}");
    } else if (strncmp(kind, "pay", 3) == 0) {
        strcpy(body, "{\"pay\":1}");
    }
    if (body[0])
        len = snprintf(request, sizeof request,
                       "POST /accounts/%ld%s HTTP/1.1\r\nHost: localhost\r\n%s"
                       "Content-Type: application/json\r\nContent-Length: %zu\r\n\r\n%s",
                       account, route, key, strlen(body), body);
    else
        len = snprintf(request, sizeof request, "GET /accounts/%ld%s HTTP/1.1\r\nHost: localhost\r\n\r\n",
                       account, is_restate ? "/balance" : "");
    c->account = account;
    c->sent_at = now_s();
    if (send(c->fd, request, (size_t)len, 0) != len)
        fail("cannot send", "");
}

/* Returns true, with the balance, once the response is complete. */
static bool read_response(struct client *c, long *balance)
{
    ssize_t n = recv(c->fd, c->response + c->len, sizeof c->response - 1 - c->len, 0);
    if (n <= 0)
        fail("the server has closed a connection", "");
    c->len += (size_t)n;
    c->response[c->len] = '\0';
    const char *body = strstr(c->response, "\r\n\r\n");
    if (body && strncmp(c->response, "HTTP/1.1 200", 12) != 0)
        fail("a request failed:", c->response);
    if (!body || !strchr(body, '}'))
        return false;
    if (sscanf(body, " {\"balance\":%ld}", balance) != 1)
        fail("a response has no balance:", c->response);
    c->len = 0;
    return true;
}

static int compare_doubles(const void *a, const void *b)
{
    double x = *(const double *)a, y = *(const double *)b;
    return (x > y) - (x < y);
}

int main(int argc, char **argv)
{
    static struct client clients[CONNECTIONS];
    is_restate = argc == 6 && strcmp(argv[5], "restate") == 0;
    if (argc != 5 && !is_restate)
        fail("usage:", "load PORT ACCOUNTS SECONDS read|pay|pay_once|transfer|fund|sum [restate]");
    const char *kind = argv[4];
    bool is_sum = strcmp(kind, "sum") == 0;
    bool visits_all = is_sum || strcmp(kind, "fund") == 0;
    long sent = 0, answered = 0, sum = 0, weighted = 0, balance;
    accounts = atol(argv[2]);
    int epoll = epoll_create1(0);
    for (int i = 0; i < CONNECTIONS; i++)
        open_client(&clients[i], atoi(argv[1]), epoll);
    double began = now_s(), until = began + atof(argv[3]);
    srandom((unsigned)(long)(began * 1e6)); /* so that no two runs use the same idempotency keys */
    for (; sent < CONNECTIONS && (!visits_all || sent < accounts); sent++)
        send_request(&clients[sent], kind, visits_all ? sent : random() % accounts);
    while (answered < sent) {
        struct epoll_event events[CONNECTIONS];
        int n = epoll_wait(epoll, events, CONNECTIONS, TIMEOUT_MS);
        if (n <= 0)
            fail("no response for 30 s", "");
        for (int i = 0; i < n; i++) {
            struct client *c = events[i].data.ptr;
            if (!read_response(c, &balance))
                continue;
            double now = now_s();
            latencies[answered++] = now - c->sent_at;
            sum += balance;
            weighted += c->account * balance;
            if (visits_all ? sent < accounts : now < until && sent < MAX_SAMPLES) {
                send_request(c, kind, visits_all ? sent : random() % accounts);
                sent++;
            }
        }
    }
    double took = now_s() - began;
    qsort(latencies, (size_t)answered, sizeof *latencies, compare_doubles);
    printf("RESULT per_s %.0f\nRESULT p99_ms %.3f\nRESULT requests %ld\nRESULT sum %ld\n",
           (double)answered / took, latencies[answered * 99 / 100] * 1e3, answered, sum);
    printf("RESULT weighted %ld\n", is_sum ? weighted : transferred);
    return 0;
}
