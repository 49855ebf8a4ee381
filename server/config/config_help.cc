#include "server/config/config_help.h"

#include "base/help_format.h"

namespace flotilla {

const char* const kGettingStarted =
    "no cluster is configured.\n"
    "Run `kvd --dev` to start a one-node cluster on this machine.\n"
    "For a cluster of several nodes, see --join and --bootstrap-expect in `kvd --help`.";

void DescribeKvd(CLI::App& app) {
  app.description(
      "Run one node of a Flotilla cluster.\n"
      "\n"
      "Flotilla is a replicated, sharded, transactional key-value store. `kvd --dev` starts a "
      "one-node cluster to try it out, and kvctl is the command-line client. By default "
      "there is no TLS and no authentication, so listen only on networks that you trust.");
  UseHelpFormat(
      app,
      {{.comment = "Start a one-node cluster for development.", .command = "kvd --dev"},
       {.comment = "Bootstrap a three-node cluster. Run this on db1, db2 and db3, each with its "
                   "own --advertise.",
        .command = "kvd --listen 0.0.0.0:7101 --advertise db1:7101 \\\n"
                   "    --join db1:7101,db2:7101,db3:7101 --bootstrap-expect 3"},
       {.comment = "Add a node to a running cluster.",
        .command = "kvd --listen 0.0.0.0:7101 --advertise db4:7101 --join db1:7101,db2:7101"},
       {.comment = "Check a configuration file without starting the node.",
        .command = "kvd --config /etc/flotilla/flotilla.toml --check-config"}});
  app.footer(
      "Configuration:\n"
      "Every option from --data-dir on can also be set in the configuration file or the "
      "environment. A later source overrides an earlier one:\n"
      "\n"
      "  1. the file of --config     data_dir = \"/srv/flotilla\"\n"
      "  2. an environment variable  FLOTILLA_DATA_DIR=/srv/flotilla\n"
      "  3. a flag                   --data-dir /srv/flotilla\n"
      "\n"
      "Options are read once, at start-up.\n"
      "\n"
      "Values:\n"
      "  DURATION   A number with a unit (ns, us, ms, s, m, h, d), such as 150ms or 1h30m.\n"
      "  SIZE       Bytes, with an optional unit, such as 64MiB or 1.5GB.\n"
      "  BOOL       true or false.\n"
      "  HOST:PORT  Such as db1:7101 or [::1]:7101. To listen on all interfaces, use :7101.\n"
      "\n"
      "Separate the items of a list with commas, or repeat the flag.\n"
      "\n"
      "Signals:\n"
      "  SIGTERM, SIGINT  Transfer leadership to other nodes, finish open commits and exit.\n"
      "  SIGHUP           Reopen --log-file and --audit-log.\n"
      "\n"
      "Exit codes:\n"
      "  0  The node was stopped by a signal, or the configuration check passed.\n"
      "  1  The node could not start, or had to stop. The last line gives the cause.\n"
      "  2  The options are invalid.");
}

}  // namespace flotilla
