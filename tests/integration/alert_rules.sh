#!/usr/bin/env bash
# alert_rules.sh - runs the cases of alert_rules.yml against packaging/dozor-alerts.yml. Without promtool, it says so and exits 77.
set -euo pipefail
here="$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)"
promtool="$(command -v promtool || echo "$("$here/../../deps/unpack" --where promtool)/usr/bin/promtool")"
if [ ! -x "$promtool" ]; then
  echo "skipped: there is no promtool; scripts/setup --all fetches it"
  exit 77
fi
exec "$promtool" test rules "$here/alert_rules.yml"
