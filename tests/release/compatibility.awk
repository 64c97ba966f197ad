# compatibility.awk - compares the results of the old tests with the exceptions, for compatibility.sh. Exits with 1 if they differ.
# The variable `part` says which file is being read: compatibility.txt, then ctest's console output, then its LastTest.log.

function report(problem) {
  print "PROBLEM: " problem
  problems++
}

part == "exceptions" && NF > 0 && !/^#/ {
  if (split($0, field, / +\| +/) != 4) {
    report("line " FNR " of compatibility.txt is malformed")
  } else if (field[1] == release) {
    expected_error[field[2], field[3]] = field[4]
  }
}

# "  7/210 Test  #95: spec/meta .........***Failed    0.12 sec"
part == "results" && /^ *[0-9]+\/[0-9]+ Test +#/ {
  split($1, progress, "/")
  tests++
  name = $4
  sub(/^[^:]*: [^ ]+ [.* ]*/, "")
  result[name] = $1 == "Not" ? "Not run" : $1
}

part == "output" && /^[0-9]+\/[0-9]+ Test: / {
  test = $3
  failing = ""
}

part == "output" && (test in result) && result[test] != "Passed" { output[test] = output[test] "    " $0 "\n" }

part == "output" && /^<end of output>$/ { test = failing = "" }

# Both runners print "ok NAME" or "FAIL NAME" for each case. The error follows on lines of its own.
part == "output" && /^(  )?(ok  |FAIL) / {
  verdict = $1
  sub(/^ *[A-Za-z]+ +/, "")
  cases++
  has_run[test, $0] = 1
  failing = verdict == "FAIL" ? test SUBSEP $0 : ""
  if (failing) error[failing] = ""
  next
}

part == "output" && /^[0-9]+ passed, [0-9]+ failed$/ {
  failed_cases[test] += $3
  failing = ""
}

part == "output" && failing { error[failing] = error[failing] $0 "\n" }

END {
  if (tests == 0 || tests != progress[2]) report("ctest has not run all tests")

  for (key in expected_error) {
    split(key, field, SUBSEP)
    label = field[1] ": " field[2]
    if (is_partial && !(field[1] in result)) continue

    if (!(key in has_run)) {
      report("the case of an exception has not run: " label)
    } else if (!(key in error)) {
      report("the case of an exception has passed: " label)
    } else if (index(error[key], expected_error[key])) {
      print "failed as expected: " label
      excused_cases[field[1]]++
      excused++
    }
  }

  # A failed test is excused only if its runner has reached the summary, and has counted no other failure.
  for (test in result) {
    if (result[test] == "Passed") {
      passed++
    } else if (result[test] != "Failed" || !excused_cases[test] || excused_cases[test] != failed_cases[test]) {
      printf "%s", output[test]
      report(test ": " result[test])
    }
  }

  printf "%d of %d tests passed; %d of their %d cases failed as expected; %d problems\n", passed, tests, excused, cases, problems
  exit (problems > 0)
}
