// completion bash|zsh|fish, version. The scripts ask `kvctl __complete WORDS...` (main.cc).
#include <fmt/format.h>

#include "cmd/kvctl/cli/app.h"
#include "cmd/kvctl/output/json.h"

#ifndef FLOTILLA_VERSION
#error "the build defines FLOTILLA_VERSION"
#endif

namespace flotilla::kvctl {
namespace {

constexpr char kBash[] = R"(# kvctl completion for bash:  source <(kvctl completion bash)
_kvctl() {
  local IFS=$'\n'
  COMPREPLY=($(kvctl __complete "${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null))
}
complete -o default -F _kvctl kvctl
)";

constexpr char kZsh[] = R"zsh(#compdef kvctl
# kvctl completion for zsh:  source <(kvctl completion zsh)
_kvctl() {
  local -a candidates
  candidates=(${(f)"$(kvctl __complete "${(@)words[2,CURRENT]}" 2>/dev/null)"})
  compadd -a candidates || _files
}
# Loaded from $fpath, this file is the body of the function.
if [[ $funcstack[1] == _kvctl ]]; then _kvctl "$@"; else compdef _kvctl kvctl; fi
)zsh";

constexpr char kFish[] = R"(# kvctl completion for fish:  kvctl completion fish | source
complete -c kvctl -f -a '(kvctl __complete (commandline -opc)[2..-1] (commandline -ct) 2>/dev/null)'
complete -c kvctl -n '__fish_prev_arg_in -f --file' -F
)";

}  // namespace

void PrintProgramVersion(Session& session) {
  if (session.FormatFor(false) == Format::kJson) {
    session.PrintLine(JsonObject().Text("version", FLOTILLA_VERSION).str());
  } else {
    session.PrintLine("kvctl " FLOTILLA_VERSION);
  }
}

void AddCompletionCommands(CLI::App& app, Session& session) {
  CLI::App* completion = AddCommand(
      app, "completion",
      "Print a tab completion script for bash, zsh or fish.\n\nThe Debian package installs these "
      "scripts already.",
      {{"Enable completion in the current bash session.", "source <(kvctl completion bash)"}});
  completion->require_subcommand(1);
  const auto add = [&](const char* shell, const char* script, const HelpExample& example) {
    AddCommand(*completion, shell, fmt::format("Print the completion script for {}.", shell),
               {example})
        ->callback([script, &session] { session.Print(script); });
  };
  add("bash", kBash,
      {"Enable it for future sessions.",
       "kvctl completion bash > ~/.kvctl.bash\necho 'source ~/.kvctl.bash' >> ~/.bashrc"});
  add("zsh", kZsh,
      {"Enable it for future sessions. It must be loaded after compinit.",
       "kvctl completion zsh > ~/.kvctl.zsh\necho 'source ~/.kvctl.zsh' >> ~/.zshrc"});
  add("fish", kFish,
      {"Enable it for future sessions.",
       "mkdir -p ~/.config/fish/completions\nkvctl completion fish > "
       "~/.config/fish/completions/kvctl.fish"});

  AddCommand(
      app, "version",
      "Print the version of kvctl.\n\n`kvctl upgrade status` shows the versions of the nodes.",
      {{"", "kvctl version"}})
      ->callback([&session] { PrintProgramVersion(session); });
}

}  // namespace flotilla::kvctl
