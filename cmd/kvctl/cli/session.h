// Session: what the commands of one kvctl run share: global flags, the client, and where output
// goes. The shell runs many commands on one session.
//
// Results go to standard output, messages to standard error.
#pragma once

#include <algorithm>
#include <cstdio>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "client/admin.h"
#include "client/client.h"

namespace flotilla::kvctl {

// API.md lists them. An error's is that of its reason (base/reasons.inc).
enum ExitCode : int {
  kDone = 0,
  kFailed = 1,
  kUsage = 2,
  kNotFound = 3,
  kConflict = 4,
  kUnavailable = 5,
  kRefused = 6,
  kUnknown = 7,
  kNotAllowed = 8,
  kUnhealthy = 9,
};

enum class Format : unsigned char { kAuto, kTable, kJson, kPlain };

struct GlobalFlags {
  std::vector<std::string> endpoints = {"127.0.0.1:7101", "127.0.0.1:7102", "127.0.0.1:7103"};
  bool endpoints_given = false;  // by --endpoints or KVCTL_ENDPOINTS
  std::string tls_dir;
  // They take the place of those in `tls_dir`.
  TlsFiles tls_files;
  std::string user;
  std::string password_file;
  bool plaintext_password = false;
  std::string keyspace;
  bool keyspace_given = false;   // --keyspace was given, perhaps with an empty value
  std::string consistency;       // empty: as the flags below say, or else the strongest
  std::uint64_t at = 0;          // of a snapshot; 0: now
  std::string staleness = "5s";  // of bounded reads
  std::string session;           // a token, or kBeginSession; empty: none
  std::string timeout = "5s";
  bool timeout_given = false;
  std::string output;
  bool hex = false;
  bool no_color = false;
  bool verbose = false;
};

inline constexpr std::string_view kBeginSession = "begin";

class Session {
 public:
  Session(std::FILE* out, std::FILE* err) : out_(out), err_(err) {}

  GlobalFlags flags;
  // Of the command that ran last.
  int exit_code = kDone;
  // Commands follow each other on one output: each ends its own with a newline.
  bool in_shell = false;
  // The position of the running command in a script, for usage errors; empty outside of scripts.
  std::string script_position;

  // ---- the cluster; made at first use, and anew when the flags have changed
  // ----------------------
  StatusOr<client::Client*> Client();
  StatusOr<client::Admin*> Admin();
  // The options that Client() uses, for watches, leases and locks. It logs in if necessary.
  StatusOr<client::ClientOptions> ClientOptions();
  // Reads the password of --user, unless it has it or needs none, and returns whether there is one.
  // It makes no connection. An interactive command calls it before its own prompt.
  StatusOr<bool> ReadPassword();
  // The password that Admin() has logged in with; empty if it has used none.
  const std::string& password() const { return password_; }
  client::ReadOptions ReadOptions() const;
  // The same for a request of the API.
  void SetConsistency(v1::AggregateRequest& request) const;
  // An answer's; empty: it has none.
  void NoteToken(const std::string& token) { token_ = std::max(token_, token); }
  // With --session: tells what it has seen by now, for the next command.
  void TellSession();
  // The newest session token that is known; empty: the session begins.
  std::string Token() const;
  // Discards the client after it was shut down. The next Client() makes a new one.
  void ResetClient();
  // BAD_REQUEST unless it reads like 150ms, 5s, 2m.
  StatusOr<Duration> Timeout() const;

  // ---- input
  // ------------------------------------------------------------------------------------- A key or
  // value as the user wrote it: with --hex, hexadecimal.
  StatusOr<std::string> Argument(const std::string& text) const;
  // A whole file; "-": standard input.
  static StatusOr<std::string> ReadFile(const std::string& path);

  // ---- output
  // ------------------------------------------------------------------------------------ The format
  // asked for; else a table for many things on a terminal, and plain.
  Format FormatFor(bool many) const;
  bool Color() const;
  bool IsTerminal() const;
  // Whether a person reads the output: -o table, or a terminal without -o. Only then may a result
  // be worded differently from the released plain output, which scripts depend on.
  bool ForPeople() const { return flags.output.empty() ? IsTerminal() : flags.output == "table"; }
  void Print(std::string_view text);      // as it is
  void PrintLine(std::string_view text);  // and a newline
  // Writes out what was printed. Returns false if any output could not be written.
  bool Flush();
  // As people should see it: escaped, or hexadecimal with --hex.
  std::string Show(std::string_view bytes) const;
  // To standard error.
  void Note(std::string_view text);
  // Prints "warning: ..." to standard error.
  void Warn(std::string_view text) const;
  // A line on standard error that the next one overwrites; nothing unless it is a terminal.
  void Progress(std::string_view text);
  // To standard error with -v only.
  void Detail(std::string_view text);

  // Prints "error: ..." and "hint:  ..."; returns, and sets, the exit code of the reason.
  int Fail(const Status& status);
  // The same, with a hint from the command instead of the one for the reason.
  int Fail(const Status& status, std::string_view hint);
  int Fail(int code, std::string_view error, std::string_view hint);
  // At the end of the run: its exit code, which tells also of output that could not be written.
  int Finish();

 private:
  std::string ClientKey() const;
  // Null if no flag asks for TLS.
  StatusOr<std::shared_ptr<Tls>> OpenTls() const;
  // Sets the options' TLS and login. It asks for a password and logs in once for each user.
  Status AddCredentials(client::ClientOptions& options);

  std::FILE* const out_;
  std::FILE* const err_;
  int output_error_ = 0;    // The errno of the last write to out_ that failed.
  std::string client_key_;  // the flags that client_ and admin_ were made with
  std::unique_ptr<client::Client> client_;
  std::unique_ptr<client::Admin> admin_;
  std::string token_;
  std::string login_key_;  // the flags that login_ was made with
  std::shared_ptr<client::Login> login_;
  std::string password_;
};

// Parses the value of an option that needs a duration of at least 1ms. BAD_REQUEST names `option`.
StatusOr<Duration> DurationOption(std::string_view option, std::string_view text);

}  // namespace flotilla::kvctl
