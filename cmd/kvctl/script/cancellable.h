// Two ways to run an interactive command so that Ctrl-C cancels it and the prompt returns.
#pragma once

#include <functional>

#include "client/client.h"
#include "cmd/kvctl/cli/ctrl_c.h"
#include "cmd/kvctl/cli/session.h"

namespace flotilla::kvctl {

// Runs `command` in a child process, where Ctrl-C has the same effect as on the command line. This
// also stops calls that cannot be cancelled otherwise, such as those of client::Admin. Only the
// session token comes back from the child.
//
// The calling process must never have connected: gRPC's threads do not survive fork().
void RunInChildProcess(Session& session, const CtrlC& ctrl_c, const std::function<void()>& command);

// Runs `command` in this process, and shuts `client` down if Ctrl-C is pressed meanwhile, which
// ends its calls and rolls back its transactions. Returns whether that happened.
bool RunOrShutDown(client::Client& client, const CtrlC& ctrl_c,
                   const std::function<void()>& command);

}  // namespace flotilla::kvctl
