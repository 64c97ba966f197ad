--- documents_test.lua - run: dozor test examples/documents
--- No program runs on the simulated clock, so a stub stands in for the Python workers.

local dozor = require "dozor"
local test = require "dozor.test"

local uv = dozor.uv
local POOL = dozor.address("workers", "pool")
local RESULTS = { compress = 20, count = 3 }
local DONE = { status = "done", compressed_bytes = 20, words = 3 }

--- Starts the supervisors, and returns the list of the methods that the workers are asked for.
---@param work? fun(method: string) runs in each call, and may wait or raise an error
local function start(work)
  local methods = {}
  local function call(_, method)
    table.insert(methods, method)
    if work then work(method) end
    return RESULTS[method]
  end

  test.stub("program", { call = call })
  dozor.supervisor.start_shared "workers"
  dozor.supervisor.start_shared { name = "documents", child_template = { behavior = "document" } }
  return methods
end

local function start_document(id)
  local document = dozor.ref("documents", id, "infinity")
  document:start { path = "/files/" .. id }
  return document
end

local function get(path) return test.request("api", "GET /documents/" .. path) end

local FOLDER = os.tmpname() -- the first upload creates a folder in this file's place
os.remove(FOLDER)
uv.os_setenv("DOCUMENTS_FOLDER", FOLDER)

test("an upload is saved under a new id, whatever its name, and is processed", function()
  start()
  local file = { field = "file", name = "../../cluster.lua", body = "one two three" }
  local response = test.request("api", "POST /documents", { files = { file } })
  local id = response.json.id
  local saved = assert(uv.fs_stat(FOLDER .. "/" .. id))
  assert(uv.fs_unlink(FOLDER .. "/" .. id))

  test.equal(test.request("api", "POST /documents", { files = { file, file } }).status, 400)
  assert(uv.fs_rmdir(FOLDER)) -- fails if another file was saved

  test.equal({ response.status, saved.size }, { 202, #file.body })
  dozor.ref("documents", id):result()
  test.equal(get(id).json, DONE)
end)

test("an unknown id creates nothing", function()
  start()
  test.equal({ get("..%2Fcluster.lua").status, get("unknown/events").status }, { 404, 404 })
  test.equal(get("%00").status, 400)
  test.equal(dozor.count "documents", 0)
end)

test("the events follow the steps, however long those take", function()
  start(function() dozor.sleep(300000) end)
  start_document "a"
  test.equal(get("a/events").headers["content-type"], "text/event-stream")

  local function next_event() return dozor.json.decode(dozor.receive(301000):match "^data: (.*)") end
  test.equal(next_event(), { status = "running", step = "compress" })
  test.equal(next_event(), { status = "running", step = "count", compressed_bytes = 20 })
  test.equal(next_event(), DONE)
end)

test("a refused document is cleaned up, costs no worker, and can be retried", function()
  local is_mended = false
  local methods = start(function(method)
    if method == "count" and not is_mended then error { message = "not text", rpc_code = -32602 } end
  end)

  local document = start_document "a"
  test.raises("step_failed", document.result, document)
  test.equal(get("a").json, { status = "failed", step = "discard" })
  test.equal(dozor.pool.stats(POOL).restarts, 0)

  is_mended = true
  document:retry { from = "compress" }
  document:result()
  test.equal(get("a").json, DONE)
  test.equal(methods, { "compress", "count", "remove", "compress", "count" })
end)

test("a document that crashes its workers is tried only twice", function()
  local methods = start(function() error { code = "call_failed", message = "the worker has exited" } end)
  local document = start_document "a"
  test.raises("step_failed", document.result, document)
  test.equal(methods, { "compress", "compress" })
end)

test("a backlog that exceeds the pool's max_queue uses up no attempt", function()
  local methods = start(function() dozor.sleep(60000) end)
  for n = 1, 1100 do
    start_document(tostring(n))
  end

  dozor.sleep(10000)
  test.equal(dozor.count("documents", { { "workflow.status", "=", "running" } }), 1100)
  test.equal(#methods, 4)
end)

test("the pool of a lost node starts on another, and its document is finished", function()
  local box = test.start_node()
  local methods = start(function() dozor.sleep(1000) end)
  dozor.supervisor.restart_child("workers", "pool", box)

  local document = start_document "a"
  test.eventually(function() return methods[1] end)
  test.crash_node(box)
  document:result()
  test.equal(get("a").json, DONE)
  test.equal(dozor.pool.stats(POOL).free, 4)
  test.equal(dozor.node_of(assert(dozor.whereis(POOL))), dozor.node())
end)
