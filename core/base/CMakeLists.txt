dz_layer(base
  SOURCES err.c assert.c output.c alloc.c buf.c decimal.c map.c mpsc.c heap.c slab.c near.c log.c line_queue.c env.c metrics.c timings.c trace.c
    backlog.c crash_rate.c signal_stack.c user_folder.c wakeup.c log_tail.c utf8.c
  USES Threads::Threads dz_yyjson PkgConfig::LIBUV)
