// kvctl: the tool for people and scripts. See README.md.
#include <cstdio>
#include <cstdlib>
#include <string>
#include <vector>

#include "cmd/kvctl/cli/app.h"

int main(int argc, char** argv) {
  // gRPC would print its own account of errors that kvctl explains.
  setenv("GRPC_VERBOSITY", "NONE", /*overwrite=*/0);
  // gRPC's own resolver waits for a DNS server even if /etc/hosts has the name.
  setenv("GRPC_DNS_RESOLVER", "native", /*overwrite=*/0);
  const std::vector<std::string> words(argv + 1, argv + argc);
  // Completion scripts ask with what has been typed so far, which need not make sense.
  if (!words.empty() && words.front() == "__complete") {
    for (const std::string& candidate :
         flotilla::kvctl::Complete({words.begin() + 1, words.end()})) {
      std::puts(candidate.c_str());
    }
    return 0;
  }
  flotilla::kvctl::Session session(stdout, stderr);
  flotilla::kvctl::RunCommandLine(session, words);
  return session.Finish();
}
