# workerd.capnp - serves workerd.js. The option --directory-path data=DIRECTORY sets where the objects are saved.
using Workerd = import "/workerd/workerd.capnp";

const config :Workerd.Config = (
  services = [(name = "accounts", worker = .accounts), (name = "data", disk = (writable = true))],
  sockets = [(name = "http", address = "127.0.0.1:0", http = (), service = "accounts")],
);

const accounts :Workerd.Worker = (
  modules = [(name = "workerd.js", esModule = embed "workerd.js")],
  compatibilityDate = "2026-01-01",
  bindings = [(name = "ACCOUNTS", durableObjectNamespace = "Account")],
  # Idle objects stay in memory, as dozor's accounts do during a run.
  durableObjectNamespaces = [(className = "Account", uniqueKey = "accounts", enableSql = true, preventEviction = true)],
  durableObjectStorage = (localDisk = "data"),
);
