# The dashboard, the page of examples/tickets, a server with TLS, and a form with files, in Chromium. These tests are skipped if it is not installed.
dz_test(browser/dashboard COMMAND ${dozor} run --log-level warn ${CMAKE_CURRENT_LIST_DIR}/dashboard.lua)
dz_test(browser/work COMMAND ${dozor} run --store memory --log-level off ${CMAKE_CURRENT_LIST_DIR}/work.lua)
dz_test(browser/tree COST 100 COMMAND ${dozor} run --store memory --log-level off ${CMAKE_CURRENT_LIST_DIR}/tree.lua)
set(incident ${dozor} run --store memory --log-level error ${CMAKE_CURRENT_LIST_DIR}/incident.lua)
dz_test(browser/incident COST 50 COMMAND ${incident})
dz_test(browser/incident_postgres ENVIRONMENT ONLY=killed COMMAND ${with_postgres} ${incident})
dz_test(browser/permanent_postgres ENVIRONMENT ONLY=permanent COMMAND ${with_postgres} ${incident})
dz_test(browser/tickets ENVIRONMENT no_proxy=*
  COMMAND ${dozor} run --log-level warn ${CMAKE_CURRENT_LIST_DIR}/tickets.lua)
dz_test(browser/tls COMMAND ${dozor} run --store memory --log-level warn ${CMAKE_CURRENT_LIST_DIR}/tls.lua)
dz_test(browser/upload COMMAND ${dozor} run --store memory --log-level warn ${CMAKE_CURRENT_LIST_DIR}/upload.lua)
