#!/usr/bin/env bash
# openapi.sh DOZOR - `dozor openapi`, and the mistakes in exposed operations that it and `dozor test` find.
dozor="$(realpath "$1")"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
cd "$work" || exit 1

write behaviors/account.lua <<'END'
local dozor = require "dozor"
return dozor.entity({ n = 0, get = function() end, add = function() end, wipe = function() end }, { accepts = { add = dozor.object {} } })
END
write behaviors/banks.lua <<<'return { name = "banks", children = { { id = "a/b", behavior = "account" } } }'
write main.lua <<'END'
local dozor = require "dozor"
print "starting"
dozor.supervisor.start_shared { name = "accounts", child_template = { behavior = "account" } }
dozor.receive()
END

write_routes() { # write_routes EXPOSED
  write behaviors/web.lua <<END
local http = require("dozor").http
return { init = function() end, handle_call = http.routes {
  before = function(request) request.client = "ann" end,
  errors = { gone = 410, timeout = false },
  ["POST /api/:supervisor/:id/:operation"] = http.expose { $1 },
  ["GET /items/:id"] = print,
  ["PUT /items/:name"] = { body = { type = "string" }, handler = print },
  ["GET /files/*"] = print,
  ["PUT /files/*"] = { upload = { folder = "files" }, handler = print },
  ["PURGE /items"] = print,
} }
END
}

the_document_has_the_exposed_and_the_written_routes() {
  write_routes 'accounts = { "get", "add" }, banks = { "get" }'
  run 0 "$dozor" openapi web
  expect err starting
  expect err "PURGE /items"
  cp out.log document.json
  write check.lua <<'END'
local json, equal = require("dozor").json, require("dozor.test").equal
local document = json.decode(io.open("document.json"):read "*a")
local paths, names = document.paths, {}
for path in pairs(paths) do names[#names + 1] = path end
table.sort(names)
equal(document.openapi, "3.1.0")
equal(names, { "/api/accounts/{id}/add", "/api/accounts/{id}/get", "/api/banks/a%2Fb/get", "/files/{rest}", "/items/{id}" })
local add, item = paths["/api/accounts/{id}/add"].post, paths["/items/{id}"]
equal(json.encode(add.requestBody.content["application/json"].schema.required), "[]")
equal(paths["/api/accounts/{id}/get"].post.requestBody,
  { required = true, content = { ["application/json"] = { schema = { type = "object", additionalProperties = false } } } })
equal({ add.responses["404"].description, add.responses["409"].description }, { "not_found", "any other refusal by the operation" })
equal({ add.parameters[1].name, add.responses["401"].description }, { "Idempotency-Key", "unauthenticated" })
equal(item.parameters, { { name = "id", ["in"] = "path", required = true, schema = { type = "string" } } })
equal(item.put.requestBody.content["application/json"].schema, { type = "string" })
equal({ item.get.responses["410"].description, item.get.responses["504"] }, { "gone" })
local upload = paths["/files/{rest}"].put
equal(upload.requestBody.content["application/octet-stream"].schema, { type = "string", format = "binary" })
equal({ upload.requestBody.content["multipart/form-data"].schema.type, upload.responses["507"].description }, { "object", "no_space" })
END
  run 0 "$dozor" run check.lua
}

a_misspelt_operation_is_refused_and_fails_a_test() {
  write_routes 'accounts = { "get", "wpie" }'
  run 1 "$dozor" openapi web
  expect err "cannot expose 'wpie' of 'accounts': there is no such operation; did you mean 'wipe'?"
  [ ! -s out.log ] || fail "a document was printed"
  write web_test.lua <<'END'
local test = require "dozor.test"
test("get", function()
  require("dozor").supervisor.start_shared { name = "accounts", child_template = { behavior = "account" } }
  test.equal(test.request("web", "POST /api/accounts/a/get", { headers = { ["content-type"] = "application/json" } }).status, 200)
end)
END
  run 1 "$dozor" test
  expect out "did you mean 'wipe'?"
}

what_cannot_be_described_is_an_error() {
  write_routes 'acounts = { "get" }'
  run 1 "$dozor" openapi web
  expect err "'acounts' is exposed, but main.lua does not start it"
  run 1 "$dozor" openapi account
  expect err "not the result of dozor.http.routes"
  run 1 "$dozor" openapi nothing
  expect err "there is no behaviour 'nothing'"
  write broken.lua <<<'error "no secret"'
  run 1 "$dozor" openapi web broken.lua
  expect err "no secret"
}

run_tests \
  the_document_has_the_exposed_and_the_written_routes \
  a_misspelt_operation_is_refused_and_fails_a_test \
  what_cannot_be_described_is_an_error
