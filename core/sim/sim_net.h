/* sim_net.h - the network between the simulated hosts: connections as the kernel would give them, below
 * the real transport (core/net/hub.c), which makes sessions of them.
 * Owns:    the connections and what is on its way; a station is one life of a host on the network.
 * Threads: one.
 * Bytes from one host to another take a while, which differs from connection to connection, so nothing is
 * ordered across links. A way (from, to) can be blocked: what is sent waits, and nobody is told. Connections
 * can be cut: what was under way is lost, both ends see an error. A station that is closed refuses who comes;
 * its connections end. */
#ifndef SIM_SIM_NET_H
#define SIM_SIM_NET_H

#include "base/env.h"
#include "base/log.h"
#include "net/transport_uv.h"
#include "sim/sim_clock.h"
#include "sim/sim_rand.h"

#define SIM_HOSTS_MAX 8

struct sim_net;
struct sim_station;

struct sim_net_way {
    bool blocked;
    uint64_t delay_ns;
    uint64_t jitter_ns;
};

struct sim_net *sim_net_new(struct sim_rand *rand, const uint64_t *now_ns);
void sim_net_delete(struct sim_net *net);
struct sim_net_way *sim_net_way(struct sim_net *net, int from, int to);
/* Every connection between the two breaks. */
void sim_net_cut(struct sim_net *net, int a, int b);
/* Runs the simulated kernels. True if they did anything. */
bool sim_net_step(struct sim_net *net);
/* When they next will. */
uint64_t sim_net_next(const struct sim_net *net);
uint64_t sim_net_carried(const struct sim_net *net);

/* A host's place on the network; it listens nowhere yet. The config's settings for libuv and TLS are
 * ignored. */
struct sim_station *sim_station_new(struct sim_net *net, int index, const struct sim_clock *clock,
                                    const struct transport_uv_config *config);
/* Listens where the node id says. ERR_NODEID, ERR_ADDRINUSE. */
int sim_station_start(struct sim_station *s, const char *id, uint64_t incarnation);
/* No event comes any more; `closed` is called in a later step, and may delete the station. */
void sim_station_close(struct sim_station *s, void (*closed)(void *ctx), void *ctx);
struct transport *sim_station_transport(struct sim_station *s);
/* The host stops listening, and all that it still sends is dropped. */
void sim_station_mute(struct sim_station *s);
/* Every connection ends. */
void sim_station_delete(struct sim_station *s);
/* The transport's turn: handles arrivals and due timers. True if there were any. */
bool sim_station_step(struct sim_station *s);
uint64_t sim_station_next(const struct sim_station *s);

#endif
