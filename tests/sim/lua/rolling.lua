--- While nodes stop only gracefully, no call fails and no cast is lost. Run it with --faults stop,slow,drift.

require "scenario" { is_graceful = true }
