/* sim_message.h - the message that clients send to children: the sender's id and an increasing number.
 * Owns:    nothing. */
#ifndef TESTS_SIM_MESSAGE_H
#define TESTS_SIM_MESSAGE_H

#include "proc/process.h"

struct sim_message {
    uint64_t client;
    uint64_t number;
};

/* Creates a message without sending it. The caller sets the sender and the recipient. */
struct msg *sim_message_new(enum msg_kind kind, const struct sim_message *m);
void sim_message_read(const uint8_t *data, size_t len, struct sim_message *m);
/* Replies to `question` with the number in `m` plus one. */
void sim_message_answer(struct thread *t, const struct msg *question, const struct sim_message *m);

#endif
