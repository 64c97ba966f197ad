--- Shared supervisors, addresses, request ids and alarms under all faults. Run it with --nodes 3 or more.

require "scenario" { is_graceful = false }
