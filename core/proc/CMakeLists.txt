dz_layer(proc
  SOURCES account.c addresses.c calls.c deadline.c handover.c lease.c
    pid.c message.c mailbox.c table.c names.c timer.c rt.c process.c exit.c wait.c inbox.c loss.c dependent.c relay.c links.c pid_map.c system_process.c delay.c send.c spawn.c tap.c tracer.c vacancy.c work.c
    groups/broadcast.c groups/roster.c
  USES dz_term)
