# The pages of the dashboard in a real browser; left out where there is none.
add_test(NAME browser/dashboard
  COMMAND dozor-bin run --log-level warn ${CMAKE_CURRENT_LIST_DIR}/dashboard.lua)
add_test(NAME browser/work
  COMMAND dozor-bin run --store memory --log-level off ${CMAKE_CURRENT_LIST_DIR}/work.lua)
set_tests_properties(browser/dashboard browser/work PROPERTIES TIMEOUT 300 LABELS browser SKIP_RETURN_CODE 77)

# A TypeScript client of examples/tickets, generated from its OpenAPI document; left out without npm's tools.
add_test(NAME browser/typescript COMMAND bash ${CMAKE_CURRENT_LIST_DIR}/typescript.sh $<TARGET_FILE:dozor-bin>)
set_tests_properties(browser/typescript PROPERTIES TIMEOUT 300 LABELS browser SKIP_RETURN_CODE 77 ENVIRONMENT no_proxy=*)

# The page of examples/tickets.
add_test(NAME browser/tickets
  COMMAND dozor-bin run --log-level warn ${CMAKE_CURRENT_LIST_DIR}/tickets.lua)
set_tests_properties(browser/tickets PROPERTIES TIMEOUT 300 LABELS browser SKIP_RETURN_CODE 77 ENVIRONMENT no_proxy=*)
