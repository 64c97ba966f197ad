/* load.c - sends requests to a server over many connections, and prints the server's CPU time per request.
 * load PID PORT CONNECTIONS PIPELINED SECONDS lines|http|idle
 * Each connection sends PIPELINED requests at once, and sends more when it has all the responses. `idle` opens the connections,
 * sends one request on each, and prints the elapsed time, the server's CPU time and the growth of the server's memory. */
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#define AT_ONCE    256
#define ANSWER_MS  30000 /* the kernel takes seconds to retry a connection that a busy machine dropped */
#define UNMEASURED 20000 /* warm-up requests, during which JIT compilers are still busy */

struct client {
    int fd;
    int owed; /* the number of outstanding responses */
};

static const char *const line = "{\"op\":\"reading\",\"id\":\"meter-17\",\"seq\":4711,\"kwh\":12.5}\n";
static const char *const request =
    "GET /meters/17?unit=kwh HTTP/1.1\r\nHost: localhost\r\nUser-Agent: load\r\nAccept: */*\r\n\r\n";

static void fail(const char *what)
{
    fprintf(stderr, "load: %s: %s\n", what, strerror(errno));
    exit(1);
}

static double now_s(void)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

/* Returns the CPU seconds of all threads of a process. The first field of each thread's schedstat is its CPU time in
 * nanoseconds. */
static double cpu_s(int pid)
{
    char command[160], text[64] = "";
    snprintf(command, sizeof command, "awk '{s += $1} END {printf \"%%.0f\", s}' /proc/%d/task/*/schedstat",
             pid);
    FILE *pipe = popen(command, "r");
    if (!pipe || !fgets(text, sizeof text, pipe))
        fail("schedstat");
    pclose(pipe);
    return atof(text) / 1e9;
}

static double memory_bytes(int pid)
{
    char path[64];
    long size, resident;
    snprintf(path, sizeof path, "/proc/%d/statm", pid);
    FILE *file = fopen(path, "r");
    if (!file || fscanf(file, "%ld %ld", &size, &resident) != 2)
        fail(path);
    fclose(file);
    return (double)resident * (double)sysconf(_SC_PAGESIZE);
}

static int open_client(int port)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons((uint16_t)port)};
    int one = 1, fd = socket(AF_INET, SOCK_STREAM, 0);
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    if (fd < 0 || connect(fd, (struct sockaddr *)&address, sizeof address))
        fail("connect");
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
    return fd;
}

static void ask(struct client *c, const char *questions, size_t len, int count)
{
    if (send(c->fd, questions, len, 0) != (ssize_t)len)
        fail("send");
    c->owed = count;
}

/* Reads the available data, and returns the number of completed responses. A response is a line, or has a body of one line. */
static int receive(struct client *c)
{
    static char buffer[65536];
    int answers = 0;
    ssize_t n = recv(c->fd, buffer, sizeof buffer, 0);
    if (n <= 0)
        fail("recv: the server has closed a connection");
    for (ssize_t i = 0; i < n; i++)
        answers += buffer[i] == '}';
    return answers;
}

int main(int argc, char **argv)
{
    if (argc != 7)
        return fprintf(stderr, "usage: load PID PORT CONNECTIONS PIPELINED SECONDS lines|http|idle\n"), 2;
    int pid = atoi(argv[1]), port = atoi(argv[2]), count = atoi(argv[3]), pipelined = atoi(argv[4]);
    double seconds = atof(argv[5]);
    int idle = strcmp(argv[6], "idle") == 0;
    const char *one = strcmp(argv[6], "http") == 0 ? request : line;
    size_t len = strlen(one) * (size_t)pipelined;
    struct rlimit files = {65536, 65536};
    (void)setrlimit(RLIMIT_NOFILE, &files);
    char *questions = calloc(1, len + 1);
    struct client *clients = calloc((size_t)count, sizeof *clients);
    int epoll = epoll_create1(0);
    for (int i = 0; i < pipelined; i++)
        strcat(questions, one);
    double memory = memory_bytes(pid), begin = now_s(), before = cpu_s(pid);
    for (int i = 0; i < count; i++) {
        struct epoll_event event = {.events = EPOLLIN, .data.ptr = &clients[i]};
        clients[i].fd = open_client(port);
        epoll_ctl(epoll, EPOLL_CTL_ADD, clients[i].fd, &event);
        ask(&clients[i], questions, len, pipelined);
    }
    /* The first requests are not measured. */
    long answered = 0, first = idle ? 0 : (long)count * pipelined + (seconds < 1 ? 0 : UNMEASURED);
    double from = now_s(), cpu = cpu_s(pid), until = from + seconds;
    while (idle ? answered < count : first > 0 || answered == 0 || now_s() < until) {
        struct epoll_event events[AT_ONCE];
        int n = epoll_wait(epoll, events, AT_ONCE, ANSWER_MS);
        if (n <= 0)
            fail("epoll_wait: no answer for 30 s");
        for (int i = 0; i < n; i++) {
            struct client *c = events[i].data.ptr;
            int answers = receive(c);
            c->owed -= answers;
            answered += answers;
            if (c->owed == 0 && !idle)
                ask(c, questions, len, pipelined);
            if (first > 0 && answered >= first) {
                first = answered = 0;
                cpu = cpu_s(pid);
                from = now_s();
                until = from + seconds;
            }
        }
    }
    double took = now_s() - from;
    if (idle)
        printf("RESULT accept_ms %.1f\nRESULT accept_cpu_us %.1f\nRESULT bytes_per_connection %.0f\n",
               (now_s() - begin) * 1e3, (cpu_s(pid) - before) * 1e6 / count,
               (memory_bytes(pid) - memory) / count);
    else
        printf("RESULT cpu_us %.3f\nRESULT requests_per_s %.0f\n",
               (cpu_s(pid) - cpu) * 1e6 / (double)answered, (double)answered / took);
    free(questions);
    free(clients);
    return 0;
}
