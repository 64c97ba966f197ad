/* sim_net.h - the network between simulated hosts. This module provides connections as the kernel would; the
 * real transport (core/net/hub.c) builds sessions on top of those connections.
 * Owns:    the connections and the data in flight. A station is the network endpoint of one incarnation of a
 *          host.
 * Threads: one.
 * Latency differs from connection to connection, so there is no ordering across links. Each direction between
 * two hosts (a "way") can be blocked. Data sent on a blocked way is held back, and no error is reported.
 * Connections can be cut: data in flight is lost and both ends see an error. A closed station (network
 * endpoint) refuses new connections, and its existing connections end. */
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
/* Breaks every connection between hosts `a` and `b`. */
void sim_net_cut(struct sim_net *net, int a, int b);
/* Runs the simulated kernels' network stacks. Returns true if they did any work. */
bool sim_net_step(struct sim_net *net);
/* Returns the time at which the simulated kernels next have work. */
uint64_t sim_net_next(const struct sim_net *net);
uint64_t sim_net_carried(const struct sim_net *net);

/* Creates a host's network endpoint, which is not listening yet. The libuv and TLS settings in `config` are
 * ignored. */
struct sim_station *sim_station_new(struct sim_net *net, int index, const struct sim_clock *clock,
                                    const struct transport_uv_config *config);
/* Listens on the address in the node id. Fails with ERR_NODEID or ERR_ADDRINUSE. */
int sim_station_start(struct sim_station *s, const char *id, uint64_t incarnation);
/* Closes the station (a host's network endpoint). No further events are delivered. `closed` is called in a
 * later step and may delete the station. */
void sim_station_close(struct sim_station *s, void (*closed)(void *ctx), void *ctx);
struct transport *sim_station_transport(struct sim_station *s);
/* Stops listening and drops everything that the host sends from now on. */
void sim_station_mute(struct sim_station *s);
/* Deletes the station and ends all its connections. */
void sim_station_delete(struct sim_station *s);
/* Runs one step of the transport, which handles received data and expired timers. Returns true if there was
 * anything to handle. */
bool sim_station_step(struct sim_station *s);
uint64_t sim_station_next(const struct sim_station *s);

#endif
