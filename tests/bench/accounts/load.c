/* load.c - HTTP load for the accounts service: load PORT ACCOUNTS SECONDS KIND [RATE [restate]]
 * Each of 64 connections sends a request for a random account, and the next one when it has the response.
 * With a RATE above 0, requests are instead due at even intervals, whether or not earlier ones have been
 * answered. A latency then counts from the time at which the request was due, even if it was sent later.
 * KIND is `read`, `pay`, or `transfer`, which moves one cent to another random account. `pay_once` and
 * `transfer_once` add an Idempotency-Key, and `transfer_confirmed` asks for a reply after the credit.
 * `workflow` runs a workflow with a new key. `fund` pays into every account once, and `sum` reads every
 * account once, whatever SECONDS is.
 * The result `sum` adds up the responses, and `weighted` each response times the number of its account.
 * `added` and `added_weighted` are the amounts by which this load must have changed those results of `sum`.
 * With `restate`, each URL ends with the name of a handler, as Restate's ingress requires.
 * Fails: on any response but 200 with a number. */
#include <arpa/inet.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <sys/timerfd.h>
#include <time.h>
#include <unistd.h>

#define CONNECTIONS 64
#define TIMEOUT_MS  30000
#define MAX_SAMPLES 4000000

struct client {
    int fd;
    long account;
    bool is_busy;
    double due_at;
    size_t len;
    char response[1024];
};

static double latencies[MAX_SAMPLES];
static long accounts, added, added_weighted;
static bool is_restate;
static int timer;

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

/* Makes `epoll` report an event without a client each time that a request is due. */
static void start_timer(int epoll, double began, double rate)
{
    struct itimerspec times = {.it_interval.tv_nsec = (long)(1e9 / rate), .it_value.tv_sec = (time_t)began};
    struct epoll_event event = {.events = EPOLLIN};
    times.it_value.tv_nsec = (long)((began - (double)times.it_value.tv_sec) * 1e9);
    timer = timerfd_create(CLOCK_MONOTONIC, 0);
    if (timerfd_settime(timer, TFD_TIMER_ABSTIME, &times, NULL) ||
        epoll_ctl(epoll, EPOLL_CTL_ADD, timer, &event))
        fail("cannot start the timer", "");
}

static void send_request(struct client *c, const char *kind, long account, double due_at)
{
    char request[512], path[64], key[64] = "", body[64] = "";
    const char *route = is_restate ? "/balance" : "";
    bool is_workflow = strcmp(kind, "workflow") == 0;
    long cents = strcmp(kind, "fund") == 0 ? 1000000 : strncmp(kind, "pay", 3) == 0;
    int len;
    if (strstr(kind, "_once") || is_workflow)
        snprintf(key, sizeof key, "Idempotency-Key: %08lx%08lx%08lx\r\n", random(), random(), random());
    if (strncmp(kind, "transfer", 8) == 0) {
        long to = (account + 1 + random() % (accounts - 1)) % accounts;
        const char *confirm = strstr(kind, "_confirmed") ? ",\"confirm\":true" : "";
        snprintf(body, sizeof body, "{\"to\":\"%ld\",\"cents\":1%s}", to, confirm);
        route = "/transfers";
        added_weighted += to - account;
    } else if (cents > 0) {
        snprintf(body, sizeof body, "{\"pay\":%ld}", cents);
        route = is_restate ? "/pay" : "";
        added += cents;
        added_weighted += account * cents;
    }
    snprintf(path, sizeof path, "/accounts/%ld%s", account, route);
    if (body[0] || is_workflow)
        len = snprintf(request, sizeof request,
                       "POST %s HTTP/1.1\r\nHost: localhost\r\n%s"
                       "Content-Type: application/json\r\nContent-Length: %zu\r\n\r\n%s",
                       is_workflow ? "/jobs" : path, key, strlen(body), body);
    else
        len = snprintf(request, sizeof request, "GET %s HTTP/1.1\r\nHost: localhost\r\n\r\n", path);
    c->account = account;
    c->is_busy = true;
    c->due_at = due_at;
    if (send(c->fd, request, (size_t)len, 0) != len)
        fail("cannot send", "");
}

/* Returns true, with its number, once the response is complete. */
static bool read_response(struct client *c, long *number)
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
    if (sscanf(body, " {\"%*[a-z]\":%ld}", number) != 1)
        fail("a response has no number:", c->response);
    c->is_busy = false;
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
    is_restate = argc == 7 && strcmp(argv[6], "restate") == 0;
    if (argc != 5 && argc != 6 && !is_restate)
        fail("usage:", "load PORT ACCOUNTS SECONDS KIND [RATE [restate]]");
    const char *kind = argv[4];
    bool visits_all = strcmp(kind, "sum") == 0 || strcmp(kind, "fund") == 0;
    double seconds = atof(argv[3]), rate = argc > 5 ? atof(argv[5]) : 0;
    long sent = 0, answered = 0, sum = 0, weighted = 0, number;
    accounts = atol(argv[2]);
    long limit = visits_all ? accounts : rate > 0 ? (long)(seconds * rate) + 1 : MAX_SAMPLES;
    long due = rate > 0 ? 0 : limit;
    int epoll = epoll_create1(0);
    for (int i = 0; i < CONNECTIONS; i++)
        open_client(&clients[i], atoi(argv[1]), epoll);
    double began = now_s();
    srandom((unsigned)(long)(began * 1e6)); /* so that no two runs use the same idempotency keys */
    if (rate > 0)
        start_timer(epoll, began, rate);
    while (answered < limit) {
        for (int i = 0; i < CONNECTIONS && sent < due && sent < limit; i++) {
            if (clients[i].is_busy)
                continue;
            double due_at = rate > 0 ? began + (double)sent / rate : now_s();
            send_request(&clients[i], kind, visits_all ? sent : random() % accounts, due_at);
            sent++;
        }
        struct epoll_event events[CONNECTIONS];
        int n = epoll_wait(epoll, events, CONNECTIONS, TIMEOUT_MS);
        if (n <= 0 || (rate > 0 && now_s() > began + seconds + TIMEOUT_MS / 1e3))
            fail("no response for 30 s", "");
        for (int i = 0; i < n; i++) {
            struct client *c = events[i].data.ptr;
            uint64_t ticks;
            if (!c && read(timer, &ticks, sizeof ticks) == sizeof ticks)
                due += (long)ticks;
            if (!c || !read_response(c, &number))
                continue;
            latencies[answered++] = now_s() - c->due_at;
            sum += number;
            weighted += c->account * number;
        }
        if (!visits_all && rate == 0 && now_s() > began + seconds)
            limit = sent;
    }
    double took = now_s() - began;
    qsort(latencies, (size_t)answered, sizeof *latencies, compare_doubles);
    printf("RESULT per_s %.1f\nRESULT p50_ms %.3f\nRESULT p99_ms %.3f\nRESULT requests %ld\n",
           (double)answered / took, latencies[answered / 2] * 1e3, latencies[answered * 99 / 100] * 1e3,
           answered);
    printf("RESULT sum %ld\nRESULT weighted %ld\nRESULT added %ld\nRESULT added_weighted %ld\n", sum,
           weighted, added, added_weighted);
    return 0;
}
