/* mutants.c - deliberate bugs that the simulator must detect. The linker (--wrap) replaces a core function with a faulty version,
 * so the core's source is unchanged. MUTANT selects the bug, and one executable is built for each value. A Lua module is mutated by
 * replacing a string in its source when the module is loaded. */
#include <stddef.h>
#include <stdint.h>
#include "cluster/globals.h"
#include "cluster/placement.h"
#include "cluster/start_server.h"
#include "proc/links.h"
#include "proc/process.h"
#include "proc/process.h"
#include "proc/send.h"
#include "supervisor/starts.h"
#include "supervisor/machine/intensity.h"
#include "supervisor/machine/children.h"
#include "supervisor/machine/machine.h"

/* Begins the definition of a replacement function. The function's body follows the macro. */
#define MISTAKE(type, name, ...)                                                                             \
    type __real_##name(__VA_ARGS__);                                                                         \
    type __wrap_##name(__VA_ARGS__);                                                                         \
    type __wrap_##name(__VA_ARGS__)

#if MUTANT == 1 /* epochs are ignored, so a newer copy does not stop an older copy */
MISTAKE(int, placement_supersede, struct placement *p, const struct place_key *key, bool lose_ties,
        uint32_t *olds)
{
    (void)p, (void)key, (void)lose_ties;
    *olds = 0;
    return 0;
}
#elif MUTANT == 2  /* demonitor reports success, but the monitor still fires */
MISTAKE(bool, process_demonitor, struct thread *t, struct proc *p, uint64_t ref)
{
    (void)t, (void)p, (void)ref;
    return true;
}
#elif MUTANT == 3  /* children keep running after their supervisor's node is lost */
MISTAKE(void, loss_of_links, struct thread *t, uint32_t node, bool given_up)
{
    (void)t, (void)node, (void)given_up;
}
#elif MUTANT == 4  /* a cancelled start is not cancelled on the remote node */
MISTAKE(int, start_receive_cancel, struct start_server *s, uint32_t node, const uint8_t *data, size_t len)
{
    return data[len - 1] == START_CONFIRMED ? __real_start_receive_cancel(s, node, data, len) : 0;
}
#elif MUTANT == 5  /* the restart intensity is never exceeded */
MISTAKE(bool, intensity_add, struct intensity *in, uint64_t now_ms)
{
    (void)in, (void)now_ms;
    return true;
}
#elif MUTANT == 6  /* children are stopped in the order in which they were started */
MISTAKE(struct sup_child *, children_last, const struct sup *s)
{
    return children_first(s);
}
#elif MUTANT == 7  /* a lost node is handled twice: it also counts as a child's crash */
MISTAKE(void, sup_node_lost, struct sup *s, uint64_t now_ms, uint32_t node)
{
    const struct sup_child *info;
    static const uint8_t reason[] = {0xa4, 'l', 'o', 's', 't'};
    __real_sup_node_lost(s, now_ms, node);
    for (const struct sup_child *c = children_first(s); c; c = children_next(s, c)) {
        info = c;
        if (child_has_process(info)) {
            sup_exited(s, now_ms, child_pid(info), reason, sizeof reason, SUP_EXITED);
            break;
        }
    }
}
#elif MUTANT == 8  /* signals have no room reserved in a full mailbox */
MISTAKE(void, proc_send_must, struct thread *t, struct msg *msg)
{
    struct slot *slot =
        nodes_is_self(&t->rt->nodes, msg->to.node) ? table_find(&t->rt->table, msg->to) : NULL;
    if (slot && table_messages(slot) >= atomic_load(&slot->limit) / LOAD_MESSAGE)
        msg_free(msg);
    else
        __real_proc_send_must(t, msg);
}
#elif MUTANT == 9  /* a call to a process that has exited gets no error reply */
MISTAKE(void, process_bounce_with, struct thread *t, struct msg *msg, int err)
{
    (void)t, (void)err;
    msg_free(msg);
}
#elif MUTANT == 10 /* cluster-wide names are not released when their process exits */
MISTAKE(void, globals_end, struct globals *g, struct pid pid)
{
    (void)g, (void)pid;
}
#elif MUTANT == 11 /* pending starts on a lost node never fail */
MISTAKE(void, remote_starts_node_lost, struct remote_starts *r, uint32_t node)
{
    (void)r, (void)node;
}
#elif MUTANT == 12 /* the children of a killed supervisor have no time limit for terminate */
MISTAKE(void, process_end_orphan, struct thread *t, struct proc *p, struct blob *reason)
{
    process_begin_exit(t, p, reason, 0);
    process_ready(t, p);
}
#elif MUTANT == 13 /* a root's first epoch ignores the epochs that other nodes assigned */
MISTAKE(uint64_t, placement_next_root, struct placement *p, const char *path, size_t len, uint32_t node)
{
    (void)p, (void)path, (void)len, (void)node;
    return 1;
}
#elif MUTANT == 14 /* a supervisor that exits without stopping its children leaves them running */
MISTAKE(void, starts_abandon, struct thread *t, struct supervisor *s, struct blob *reason)
{
    (void)t, (void)s, (void)reason;
}
#elif MUTANT == 15 /* an exit is reported to supervisors and links, but one monitor is skipped */
MISTAKE(void, links_break_all, struct thread *t, struct proc *p, struct blob *reason, unsigned how)
{
    struct proc_link *b = NULL;
    if (p->links)
        list_each(&p->links->all, it) if (list_entry(it, struct proc_link, all)->kind == LINK_MONITORED) b =
            list_entry(it, struct proc_link, all);
    if (b)
        links_drop(p, b);
    __real_links_break_all(t, p, reason, how);
}
#elif MUTANT == 16 /* a child that exceeds its shutdown timeout is never killed */
MISTAKE(void, children_kill, struct sup *s, struct sup_child *c)
{
    (void)s, (void)c;
}
#elif MUTANT == 17 /* a Lua module has the bug that an environment variable selects */
#include <stdlib.h>
#include <string.h>
#include <lauxlib.h>
#include "base/assert.h"
#include "vm/state/embed.h"

static const struct replacement {
    const char *mistake, *module, *right, *wrong;
} replacements[] = {
    {"early_reply", "dozor.store.agent", "local pause_ms = 50",
     "local pause_ms, early, saves = 50, {}, true"
     " for i = 1, #all do early[#early + 1], saves = true, saves and all[i][1] == 'save' end"
     " if saves then"
     "   send_results(host, sizes, early)"
     "   host = { write = function() return true end, pause = host.pause }"
     " end"},
    {"old_record", "dozor.store.sqlite.engine", "local history = save.history or NOTHING",
     "local history, value = save.history or NOTHING, self[save.key] or save.value self[save.key] = "
     "save.value "
     "save = setmetatable({ value = value }, { __index = save })"},
    /* One mistake for each rule of planned operations, in their order. */
    {"no_last_turn", "dozor.durable.activation", "is_last_turn and self.class.behavior[behaviors.WORKFLOW]",
     "is_last_turn"},
    {"drain_ignores_where", "dozor.commands.drain", "purpose = \"move\"",
     "purpose = 'move', to = core.node()"},
    {"drain_moves_temporary", "dozor.commands.drain",
     "lineage.is_temporary or child.spec.restart == \"temporary\"", "false"},
    {"drain_enters_spared", "dozor.commands.drain", "not ancestor or followers[ancestor]", "true"},
    {"restart_takes_siblings", "dozor.commands.restart", "id = id, to = node }", "to = node }"},
    {"handover_stays_at_top", "dozor.planned.handover", "table.insert(nested, child)", ""},
    {"path_does_not_wait", "dozor.coordinator.directory", "\"running\" then return result end",
     "'running' then fail_nested(request, depth, 'noproc', 'is restarting') end"},
    {"repeats_silently", "dozor.planned.handover", "add_paths(tree.repeated, reply.path, reply.repeated)",
     ""},
    /* With checkpoints, a postponed turn is not noted as unsaved. */
    {"checkpoint_never_due", "dozor.durable.checkpoints",
     "M.schedule(activation)\n  return now() < activation.checkpoint.due_at", "return true"},
    /* A lease's validity is measured from the reply to its renewal, however late that reply is. */
    {"valid_from_reply", "dozor.coordinator.lease", "sent.at + M.VALID_MS", "now + M.VALID_MS"},
    /* A lease is expired while its holder still considers it valid. */
    {"early_expiry", "dozor.coordinator.lease", "or M.EXPIRE_MS", "or 1500"},
    /* A claim does not compare the token. */
    {"blind_claim", "dozor.store.sqlite.sql", "key = ?1 AND token = ?4", "key = ?1"},
    /* A claim without a look-up takes a record that another node owns. */
    {"claim_of_owned", "dozor.store.sqlite.sql", "token <= ?4 AND lease IS NULL", "token <= ?4"},
    /* A save compares neither lease, token nor version. */
    {"blind_save", "dozor.store.sqlite.sql", "$HELD AND version = ?4 - 1", "key = ?1"},
    /* Activations keep running after the lease has lapsed. */
    {"no_guard", "dozor.coordinator.lease_driver", "\"infinity\" or state.valid_until)",
     "\"infinity\" or state.id and \"infinity\" or 0)"},
    /* A new reserve of fencing tokens is not flushed, so a power cut can repeat its tokens. */
    {"unflushed_reserve", "dozor.store.sqlite.engine", "last = begin_writing(self, true)",
     "last = begin_writing(self, false)"},
    /* Request ids do not outlive the process that saved them. */
    {"lost_ids", "dozor.store.sqlite.engine", "local token = new_token(self, key)",
     "local token = new_token(self, key) change(self, 'erase_requests', key)"},
    /* A request id skips its look-up before the activation has read all earlier ids. */
    {"known_ids_incomplete", "dozor.durable.known_ids", "not filter or filter.after or", "not filter or"},
    /* An activation forgets the request ids that it has saved itself. */
    {"known_ids_not_noted", "dozor.durable.record", "if requests and activation.known_ids then",
     "if false then"},
    /* A request id counts as new while its turn is waiting for the save. */
    {"known_ids_unsaved", "dozor.durable.known_ids", "unsaved and unsaved[id]", "false"},
    /* The output of a group leaves before its save. */
    {"group_early_output", "dozor.durable.commit", "group.state = \"saving\"",
     "group.state = \"saving\" core.flush_sealed()"},
    /* A handler waits although earlier turns are unsaved. */
    {"group_open_gate", "dozor.durable.commit", "core.set_unsaved(true)", ""},
    /* A turn that raises takes the earlier turns of its group with it. */
    {"group_lost_at_exit", "dozor.durable.commit", "not core.is_fenced()", "false"},
    /* The result of a look-up is not updated when its id is saved. */
    {"group_stale_look_up", "dozor.durable.request_ids", "update_look_ahead(activation, call.id, receipt)",
     ""},
    /* The output of a group leaves although its save was rejected. */
    {"group_rejected_output", "dozor.durable.commit", "group.state = \"rejected\"",
     "group.state = \"rejected\" core.flush_sealed()"},
    /* A save that is repeated after a lost acknowledgement inserts its messages again. */
    {"queue_repeated_save", "dozor.store.sqlite.engine", "save)) then return is_repeat(self, save) end",
     "save) or is_repeat(self, save)) then return false end"},
    /* The save of a turn does not delete the message that the turn has handled. */
    {"queue_kept_message", "dozor.store.sqlite.engine", "change(self, \"delete_message\", key, handled[i])",
     ""},
    /* After a wakeup, a receiver does not skip the messages that it has already handled. */
    {"queue_no_skip", "dozor.durable.inbox", "activation.inbox.has_wakeup = true",
     "activation.inbox.next = 1"},
    /* No scan repeats a lost wakeup. */
    {"queue_no_scan", "dozor.coordinator.scan", "new_source(\"due_messages\", 400, true),", ""},
    /* A message overtakes an earlier one of its sender that has failed. */
    {"queue_overtaking", "dozor.durable.inbox", "if message.is_behind then", "if false then"},
    /* A message that has failed is not tried again. */
    {"queue_no_retry", "dozor.coordinator.scan", "  RETRIES,\n", ""},
    /* An alarm fires without a look at the messages that were enqueued before its time. */
    {"alarm_overtaking", "dozor.durable.work_scheduler", "choice and after or NEVER",
     "choice and -NEVER or NEVER"},
    /* A stale wakeup starts a child that has no messages. */
    {"needless_start", "dozor.coordinator.units", "if not request.only_for_work or", "if true or"},
    /* A start is repeated if its process has exited before the start is recorded. */
    {"repeated_start", "dozor.coordinator.units", "if not (started and started.pid) then", "if true then"},
    /* A stop reaches only the connected nodes. */
    {"unsaved_stop", "dozor.coordinator.stops", "if not registration.has_shared_store then", "if true then"},
    /* With checkpoints, a turn that has enqueued a message postpones its save. */
    {"checkpoint_after_enqueue", "dozor.durable.checkpoints", "or record.has_effects(activation)", ""},
    /* A stop saves the state of a handler that it has interrupted. */
    {"checkpoint_in_turn", "dozor.durable.checkpoints",
     " and activation.checkpoint.phase == \"between_turns\"", ""},
    /* A message is offered although its receiver has earlier ones. */
    {"offer_no_probe", "dozor.store.sqlite.engine", " and not query(self, \"any_message\", save.sent[1])[1]",
     ""},
    /* The probe overlooks the retry queues. */
    {"offer_ignores_parked", "dozor.store.sqlite.sql", "SELECT 1 WHERE $HAS_MESSAGES",
     "SELECT 1 FROM dozor_message WHERE is_parked = 0 AND receiver = ?1 LIMIT 1"},
    /* An offer is taken after a read has found its message. */
    {"offer_after_read", "dozor.durable.offers", " or seq <= (activation.seen_seq or 0)", ""},
    /* An offer is taken after its message has been discarded. */
    {"offer_after_discard", "dozor.durable.inbox", "activation.seen_seq = NEVER", ""},
    /* An offer goes to the process that has the address after the save. */
    {"offer_to_successor", "dozor.durable.record", "offers.send(receiver,",
     "offers.send(offers.find_receiver(sent) or receiver,"},
    /* An automatic request id is not saved with its change. */
    {"auto_id_unsaved", "dozor.durable.request_ids", "needs_receipt = has_changed or", "needs_receipt ="},
    /* It is saved even by a read. */
    {"auto_id_always_saved", "dozor.durable.request_ids", "needs_receipt = has_changed or",
     "needs_receipt = true or"},
    /* It expires before its call does. */
    {"auto_id_short_life", "dozor.routing.address", "math.ceil(timeout_ms) + M.ID_MARGIN_MS", "1"},
    /* A repeat is not looked up. */
    {"auto_id_no_look_up", "dozor.routing.address", "return mark_as_repeat(call, err)", "return"},
    /* A repeat is handled although its id may have expired. */
    {"auto_id_no_age_check", "dozor.durable.request_ids", "if may_have_expired(call, request) then",
     "if false then"},
    /* Repeated work changes another entity again. */
    {"marks_ignored", "dozor.durable.marks", "if saved and saved.nonce ~= mark.work.nonce then",
     "if false then"},
    /* A first attempt is delayed, and is handled after its repeat. */
    {"auto_id_overtaken", "dozor.routing.address",
     "local ok, reply = pcall(call_address, address, request, timeout_ms, true, true)",
     "local first = core.unpack(core.pack(request))"
     " process.spawn(function() process.sleep(300) pcall(call_address, address, first, 1000, true, false) "
     "end)"
     " request.id, request.slot = automatic_id(slot, request.number), nil"
     " local ok, reply = pcall(call_address, address, request, timeout_ms, true, true)"},
    /* The next eight each break one rule of receipts.lua or known_ids.lua. */
    {"receipt_slot_reused", "dozor.routing.address", "if not was_repeated then", "if true then"},
    {"receipt_any_proof", "dozor.durable.receipts", "latest[slot] = number",
     "latest[slot] = number for other in pairs(latest) do latest[other] = number end"},
    {"receipt_fixed_window", "dozor.durable.receipts", "elseif is_needed(list, i) then", "elseif false then"},
    {"receipt_in_blank_record", "dozor.durable.receipts", " or not activation.saved_value", ""},
    {"receipt_not_searched", "dozor.durable.request_ids", "record_receipts.find(activation, id)", "nil"},
    {"receipt_stale_look_ahead", "dozor.durable.receipts", "activation.look_ahead = nil", ""},
    {"receipt_unbounded", "dozor.durable.receipts", "bytes > MAX_COLUMN_BYTES", "false"},
    {"receipt_rows_unknown", "dozor.durable.record", "if grant.has_requests then", "if false then"},
    /* A repeat of a deferred call runs the handler again. */
    {"deferred_no_join", "dozor.durable.request_ids", "if pending then return true, join(",
     "if false then return true, join("},
    /* The turn that replies to a deferred call does not save its automatic id. */
    {"deferred_id_unsaved", "dozor.durable.commit", "if has_changed or call.needs_receipt", "if false"},
    /* That id is not saved if the turn leaves the state as it was. */
    {"deferred_same_state", "dozor.durable.request_ids", "ok or self.has_changed", "self.has_changed"},
    /* A deferred call fails when its process exits. */
    {"deferred_not_repeated", "dozor.durable.request_ids",
     "if not has_changed then core.mark_repeatable(call.from) end", ""},
    /* A durable message that has been refused counts as handled. */
    {"refusal_drops_message", "dozor.durable.inbox", "if activation.turn.refusal then", "if false then"},
    /* A new process numbers its history rows from the beginning. */
    {"history_restarted", "dozor.durable.history", "last_seq = grant.history_seq", "last_seq = 0"},
    /* A group saves only the history rows of its last turn. */
    {"history_last_turn", "dozor.durable.history", "util.append(unsaved.rows, change.rows)",
     "unsaved.rows = change.rows"},
    /* A new process runs its failing work before the calls that the crash has returned. */
    {"progress_no_pause", "dozor.coordinator.pauses", "if streak.resumes_at > now then", "if false then"},
    /* Retries go before the fresh work that is waiting. */
    {"progress_retries_first", "dozor.durable.work_scheduler", "scheduler.cutoff or time, time", "0, time"},
    /* An enqueued signal counts from the time at which it is handled. */
    {"workflow_signal_when_handled", "dozor.workflow", "sent_at = delivery and", "sent_at = nil and"},
    /* A wait takes a signal that was enqueued after its deadline. */
    {"workflow_late_signal", "dozor.workflow.steps", "sent_at <= (step.deadline or math.huge)", "true"},
    /* A list runs one item too many at once. */
    {"workflow_concurrency", "dozor.workflow.steps", "#step.tasks < (", "#step.tasks <= ("},
    /* A cancelled step does not wait for its children. */
    {"workflow_orphans", "dozor.workflow.steps", "if step.tasks[1] or",
     "if step.tasks[1] and not step.is_cancelling or"},
    /* The waiting signals do not carry over to the next run. */
    {"workflow_dropped_signals", "dozor.workflow.machine", "in ipairs(waiting) do", "in ipairs {} do"},
    /* A signal that carries over looks like a new one. */
    {"workflow_repeated_signal", "dozor.workflow.machine", "row.is_carried_over = true", ""},
    /* Each attempt of a call has its own request id. */
    {"workflow_new_id", "dozor.workflow.attempt", "call.message = command.message",
     "call.message, call.id = command.message, call.id .. task.attempts"},
    /* A replay sees the version of the code, instead of that of its run. */
    {"workflow_code_version", "dozor.workflow.replay", "replay.journal.start.version",
     "replay.definition.version"},
    /* A called signal does not wait for the earlier messages. */
    {"workflow_call_overtakes", "dozor.durable.work_scheduler", "inbox.catch_up(activation)", ""},
    /* A called signal counts from the time at which it is handled. */
    {"workflow_call_when_handled", "dozor.durable.work_scheduler", ".called_at = called_at",
     ".called_at = nil"},
    /* An alarm does not wait for a message that a crash has interrupted. */
    {"workflow_interrupted", "dozor.durable.inbox", "if grant.interrupted_at then", "if false then"},
    /* A node follows its own wall clock. */
    {"workflow_own_clock", "dozor.coordinator.lease_driver", "if reply and reply.wall_ms then",
     "if false then"},
    /* A node believes the timeline of a peer whose lease it has not seen advance. */
    {"workflow_trusted_copy", "dozor.coordinator.lease", "state.last_verified[M.node_of(holder)] == holder",
     "true"},
    {"restart_no_index", "dozor.store.self_index", "rawset(current, \"__index\", current)", ""},
    {"restart_new_alarm", "dozor.durable.alarms", "if may_have_run and", "if false and"},
    /* The remaining mistakes are for tests/inject. A batch includes bytes that no counted operation has written. */
    {"torn_batch", "dozor.store.client", " and size == #queue.bytes", ""},
    /* A histogram's sum and count change in two steps. */
    {"torn_histogram", "dozor.runtime.metrics", "update(self, labels, OBSERVE + below, value)",
     "update(self, labels, COUNT, value) local _ = select(1, unpack({}, 1, 40)) "
     "update(self, labels, OBSERVE + below, 0)"},
    /* The first of several metrics shows that all are defined. */
    {"torn_pool_metrics", "dozor.pool.queue", "if not refusals then", "if not waits then"},
    /* A module that is loaded again does not get its new methods adapted. */
    {"torn_sockets", "dozor.boot.sockets", "meta.__index.settimeout ~= settimeout", "not originals[meta]"},
    /* One counter has the depth of all coroutines. */
    {"shared_depth", "dozor.boot.boot", "  return raw_resume(co, ...)",
     "MAX_DEPTH, depths[co] = MAX_DEPTH - 1, 0"
     " return (function(...) MAX_DEPTH = MAX_DEPTH + 1 return ... end)(raw_resume(co, ...))"},
};

static const struct replacement *chosen(void)
{
    const char *name = getenv("MISTAKE");
    for (size_t i = 0; i < sizeof replacements / sizeof replacements[0]; i++)
        if (strcmp(replacements[i].mistake, name) == 0)
            return &replacements[i];
    abort();
}

MISTAKE(int, luaL_loadbuffer, lua_State *L, const char *data, size_t len, const char *name)
{
    if (!getenv("MISTAKE"))
        return __real_luaL_loadbuffer(L, data, len, name);
    const struct replacement *r = chosen();
    const struct embedded *e = embedded_find(embedded_sources, r->module);
    if (strcmp(name + (*name == '='), e->path) != 0)
        return __real_luaL_loadbuffer(L, data, len, name);
    size_t right = strlen(r->right), wrong = strlen(r->wrong);
    const char *at = memmem(e->data, e->len, r->right, right);
    ASSERT(at); /* if this fails, the module has changed and the replacement must be updated */
    size_t before = (size_t)(at - (const char *)e->data), after = e->len - before - right;
    char *text = malloc(before + wrong + after);
    memcpy(text, e->data, before);
    memcpy(text + before, r->wrong, wrong);
    memcpy(text + before + wrong, at + right, after);
    int err = __real_luaL_loadbuffer(L, text, before + wrong + after, name);
    free(text);
    return err;
}
#elif MUTANT == 18 /* supervisor.update has the bug that an environment variable selects */
#include <stdlib.h>
#include <string.h>
#include "supervisor/machine/plan.h"

static bool is_chosen(const char *mistake)
{
    const char *name = getenv("MISTAKE");
    return name != NULL && strcmp(name, mistake) == 0;
}

MISTAKE(void, plan_make, struct sup *s, bool describes)
{
    if (is_chosen("no_rollback") && update_is_undo(&s->update))
        s->update.to = s->spec;

    /* The plan takes the wrong siblings along. */
    struct sup_spec *to = s->update.to;
    enum strategy strategy = to->strategy;
    if (is_chosen("all_siblings") && strategy == REST_FOR_ONE)
        to->strategy = ONE_FOR_ALL;
    if (is_chosen("no_siblings") && strategy != SIMPLE_ONE_FOR_ONE)
        to->strategy = ONE_FOR_ONE;
    __real_plan_make(s, describes);
    to->strategy = strategy;

    for (struct sup_child *c = children_first(s); c != NULL; c = children_next(s, c)) {
        bool is_held = c->phase == IS_HELD, has_finished = !plan_is_active(c) && !is_held;
        if (is_chosen("old_nested_spec") && c->update.change == CHANGE_NESTED_SPEC)
            c->update.change = CHANGE_NONE;
        if (is_chosen("drops_added") && c->own_spec != NULL)
            c->update.change = CHANGE_REMOVE;
        bool revives =
            (is_chosen("starts_stopped") && is_held) || (is_chosen("starts_finished") && has_finished);
        if (revives && !describes) {
            children_set_phase(s, c, IS_IDLE);
            children_set_status(s, c, CHILD_RESTARTING);
            c->update.change = c->update.change == CHANGE_REMOVE ? CHANGE_REMOVE : CHANGE_RESTART;
        }
    }
}

/* The update does not wait for the old process to exit. */
MISTAKE(bool, children_stop_for_op, struct sup *s, struct sup_child *c)
{
    static const uint8_t reason[] = {0xa4, 'g', 'o', 'n', 'e'};
    if (!is_chosen("no_wait") || s->op.kind != OP_UPDATE || !child_has_process(c))
        return __real_children_stop_for_op(s, c);
    children_stop(s, c);
    children_detach(s, c, IS_IDLE, reason, sizeof reason);
    return false;
}
#elif MUTANT == 19 /* a saved value has the bug that an environment variable selects */
#include <stdlib.h>
#include <string.h>
#include "term/digest.h"
#include "vm/codec/ident.h"

static bool is_chosen(const char *mistake)
{
    const char *name = getenv("MISTAKE");
    return name != nullptr && strcmp(name, mistake) == 0;
}

/* The digest of a pid depends on whether its host is known. */
MISTAKE(uint64_t, digest_with, const uint8_t *data, size_t len, const struct digest_options *options)
{
    struct digest_options chosen = *options;
    chosen.is_as_encoded |= is_chosen("restart_unstable_digest");
    return __real_digest_with(data, len, &chosen);
}

/* The handle of a timer from an earlier run counts as one of this host. */
MISTAKE(bool, vm_to_ref, lua_State *L, int idx, struct ref *ref)
{
    bool is_ref = __real_vm_to_ref(L, idx, ref);
    if (is_ref && ref->owner.node == NODE_UNKNOWN && is_chosen("restart_foreign_timer"))
        ref->owner.node = 0;
    return is_ref;
}
#endif
