dz_layer(machine
  SOURCES args.c backoff.c check.c children.c intensity.c loss.c machine.c place.c plan.c prepare.c report.c requests.c
    restart.c selector.c shutdown.c spec.c state.c strategy.c target.c units.c update.c
  USES dz_proc)
