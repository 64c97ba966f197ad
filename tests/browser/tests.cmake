# The dashboard and the page of examples/tickets, in Chromium. These tests are skipped if it is not installed.
dz_test(browser/dashboard TIMEOUT 300 COMMAND ${dozor} run --log-level warn ${CMAKE_CURRENT_LIST_DIR}/dashboard.lua)
dz_test(browser/work TIMEOUT 300 COMMAND ${dozor} run --store memory --log-level off ${CMAKE_CURRENT_LIST_DIR}/work.lua)
dz_test(browser/tickets TIMEOUT 300 ENVIRONMENT no_proxy=*
  COMMAND ${dozor} run --log-level warn ${CMAKE_CURRENT_LIST_DIR}/tickets.lua)
