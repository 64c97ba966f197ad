#!/usr/bin/env bash
# pipeline.sh DOZOR - the demo's pipeline gains a stage by a reload. Its script checks the stages' pids and states.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
example="$(dirname "${BASH_SOURCE[0]}")/../../examples/pipeline"

the_pipeline_gains_a_stage_and_the_example_is_not_edited() {
  cp "$example/cluster.lua" "$work/before.lua"
  run 0 env DOZOR="$dozor" DOZOR_PORT_BASE="$(free_port 3)" PAUSE_MS=0 "$example/run"
  expect out "+ pipeline/notify  starts"
  expect out "notify  started on"
  cmp "$example/cluster.lua" "$work/before.lua" || fail "the example's config was edited"
}

run_tests the_pipeline_gains_a_stage_and_the_example_is_not_edited
