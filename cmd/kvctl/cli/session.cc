#include "cmd/kvctl/cli/session.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <fstream>
#include <iostream>
#include <sstream>

#include "base/certificates.h"
#include "base/units.h"
#include "cmd/kvctl/cli/hints.h"
#include "cmd/kvctl/cli/password_source.h"
#include "cmd/kvctl/output/text.h"

namespace flotilla::kvctl {
namespace {

PasswordSource CurrentPassword(const GlobalFlags& flags) {
  return {.option = "--password-file", .file = flags.password_file, .variable = "KVCTL_PASSWORD"};
}

}  // namespace

StatusOr<Duration> DurationOption(std::string_view option, std::string_view text) {
  StatusOr<Duration> duration = ParseDuration(text);
  if (!duration.ok()) return Annotate(duration.status(), option);
  if (*duration < std::chrono::milliseconds(1)) {
    return Error(Reason::kBadRequest,
                 fmt::format("{}: `{}` is too short: give at least 1ms", option, text));
  }
  return duration;
}

StatusOr<Duration> Session::Timeout() const { return DurationOption("--timeout", flags.timeout); }

std::string Session::ClientKey() const {
  return fmt::format("{}|{}|{}|{}|{}|{}|{}|{}|{}|{}|{}", fmt::join(flags.endpoints, ","),
                     flags.keyspace, flags.timeout, flags.session, flags.tls_dir,
                     flags.tls_files.ca, flags.tls_files.cert, flags.tls_files.key, flags.user,
                     flags.password_file, flags.plaintext_password);
}

StatusOr<std::shared_ptr<Tls>> Session::OpenTls() const {
  TlsFiles files = flags.tls_files;
  if (!flags.tls_dir.empty()) {
    const TlsFiles usual =
        TlsFiles::InDirectory(flags.tls_dir, flags.user.empty() ? "root" : flags.user);
    if (files.ca.empty()) files.ca = usual.ca;
    if (files.cert.empty() && files.key.empty() &&
        (flags.user.empty() || !CurrentPassword(flags).given()) &&
        access(usual.cert.c_str(), F_OK) == 0) {
      files.cert = usual.cert;
      files.key = usual.key;
    }
  }
  if (files.ca.empty() && files.cert.empty() && files.key.empty()) return std::shared_ptr<Tls>();
  return Tls::Open(std::move(files));
}

StatusOr<bool> Session::ReadPassword() {
  const PasswordSource source = CurrentPassword(flags);
  if (flags.user.empty()) {
    // Going on would act as root, if its certificate is there.
    if (source.given()) return Error(Reason::kBadRequest, "a password is given, but no --user");
    return false;
  }
  ASSIGN_OR_RETURN(const std::shared_ptr<Tls> tls, OpenTls());
  if (!tls && !flags.plaintext_password) {
    return Error(Reason::kBadRequest,
                 "--user needs TLS: pass --tls-dir or --tls-ca, or --plaintext-password if the "
                 "nodes have no TLS");
  }
  if (tls && !source.given() && tls->material()->common_name == flags.user) return false;
  const std::string key = fmt::format("{}|{}|{}", flags.user, flags.password_file, tls == nullptr);
  if (login_key_ != key) {
    ASSIGN_OR_RETURN(password_, source.Read("Password of " + Escape(flags.user)));
    login_ = tls ? client::Login::WithPassword(flags.user, password_)
                 : client::Login::WithPlaintextPassword(flags.user, password_);
    login_key_ = key;
  }
  return true;
}

Status Session::AddCredentials(client::ClientOptions& options) {
  ASSIGN_OR_RETURN(options.tls, OpenTls());
  ASSIGN_OR_RETURN(const bool has_password, ReadPassword());
  if (!has_password) return absl::OkStatus();
  // Logging in first keeps its time out of the timeouts of connections.
  for (const std::string& endpoint : flags.endpoints) {
    Status status = login_->Token(endpoint, options.tls.get()).status();
    if (status.ok()) break;
    const Reason reason = ReasonOf(status);
    if (reason == Reason::kUnauthenticated || reason == Reason::kLimitExceeded) return status;
  }
  options.login = login_;
  return absl::OkStatus();
}

StatusOr<client::ClientOptions> Session::ClientOptions() {
  ASSIGN_OR_RETURN(const Duration timeout, Timeout());
  client::ClientOptions options;
  options.endpoints = flags.endpoints;
  options.keyspace = flags.keyspace;
  options.timeout = timeout;
  options.connection_timeout = std::min<Duration>(timeout, std::chrono::milliseconds(900));
  options.wait_for_ready = false;
  RETURN_IF_ERROR(AddCredentials(options));
  return options;
}

StatusOr<client::Client*> Session::Client() {
  if (client_ && client_key_ == ClientKey()) return client_.get();
  ASSIGN_OR_RETURN(const client::ClientOptions options, ClientOptions());
  ASSIGN_OR_RETURN(std::unique_ptr<client::Client> made, client::Client::Create(options));
  // The interactive shell carries its session from one client to the next.
  if (!flags.session.empty() || (flags.consistency == "session" && !token_.empty())) {
    RETURN_IF_ERROR(made->JoinSession(Token()));
  }
  client_ = std::move(made);
  client_key_ = ClientKey();
  admin_.reset();
  return client_.get();
}

StatusOr<client::Admin*> Session::Admin() {
  if (admin_ && client_key_ == ClientKey()) return admin_.get();
  ASSIGN_OR_RETURN(const Duration timeout, Timeout());
  client::ClientOptions options;
  options.endpoints = flags.endpoints;
  options.keyspace = flags.keyspace;
  RETURN_IF_ERROR(client::ValidateOptions(options));
  RETURN_IF_ERROR(AddCredentials(options));
  admin_ = std::make_unique<client::Admin>(flags.endpoints, timeout, options.tls, options.login);
  if (client_key_ != ClientKey()) client_.reset();
  client_key_ = ClientKey();
  return admin_.get();
}

client::ReadOptions Session::ReadOptions() const {
  using Consistency = client::ReadConsistency;
  client::ReadOptions options{.as_of = Timestamp(flags.at),
                              .staleness_max = *ParseDuration(flags.staleness)};
  const std::string& wanted = flags.consistency;
  options.consistency = flags.at != 0                                   ? Consistency::kSnapshot
                        : wanted == "linearizable"                      ? Consistency::kLinearizable
                        : wanted == "bounded"                           ? Consistency::kBounded
                        : wanted == "eventual"                          ? Consistency::kEventual
                        : wanted == "session" || !flags.session.empty() ? Consistency::kSession
                                                                        : Consistency::kStrongest;
  return options;
}

void Session::SetConsistency(v1::AggregateRequest& request) const {
  const client::ReadOptions options = ReadOptions();
  if (!flags.session.empty()) request.mutable_header()->set_session(Token());
  switch (options.consistency) {
    case client::ReadConsistency::kStrongest:
      break;
    case client::ReadConsistency::kLinearizable:
      request.set_consistency(v1::CONSISTENCY_LINEARIZABLE);
      break;
    case client::ReadConsistency::kSession:
      request.set_consistency(v1::CONSISTENCY_SESSION);
      break;
    case client::ReadConsistency::kBounded: {
      const auto ms = std::chrono::duration_cast<std::chrono::milliseconds>(options.staleness_max);
      google::protobuf::Duration& most = *request.mutable_header()->mutable_max_staleness();
      most.set_seconds(ms.count() / 1000);
      most.set_nanos(static_cast<std::int32_t>(ms.count() % 1000 * 1'000'000));
      request.set_consistency(v1::CONSISTENCY_BOUNDED);
      break;
    }
    case client::ReadConsistency::kEventual:
      request.set_consistency(v1::CONSISTENCY_EVENTUAL);
      break;
    case client::ReadConsistency::kSnapshot:
      request.set_consistency(v1::CONSISTENCY_SNAPSHOT);
      request.set_read_timestamp(options.as_of.value());
      break;
  }
}

std::string Session::Token() const {
  const std::string given = flags.session == kBeginSession ? std::string() : flags.session;
  return std::max({given, token_, client_ ? client_->SessionToken() : std::string()});
}

void Session::ResetClient() {
  token_ = Token();
  client_.reset();
}

void Session::TellSession() {
  if (!flags.session.empty() && exit_code != kUsage) Note("session: " + Token());
}

StatusOr<std::string> Session::Argument(const std::string& text) const {
  if (!flags.hex) return text;
  if (auto bytes = FromHex(text)) return *std::move(bytes);
  return Error(Reason::kBadRequest,
               fmt::format("'{}' is not hexadecimal: with --hex, write two digits per byte", text));
}

StatusOr<std::string> Session::ReadFile(const std::string& path) {
  std::ostringstream content;
  if (path == "-") {
    content << std::cin.rdbuf();
    std::cin.clear();
    return content.str();
  }
  std::ifstream file(path, std::ios::binary);
  if (!file || !(content << file.rdbuf() || file.peek() == EOF) || file.bad()) {
    return Error(Reason::kBadRequest,
                 fmt::format("cannot read {}: {}", path, std::strerror(errno)));
  }
  return content.str();
}

Format Session::FormatFor(bool many) const {
  if (flags.output == "json") return Format::kJson;
  if (flags.output == "table") return Format::kTable;
  if (flags.output == "plain") return Format::kPlain;
  return many && IsTerminal() ? Format::kTable : Format::kPlain;
}

bool Session::IsTerminal() const { return isatty(fileno(out_)) == 1; }

bool Session::Color() const {
  return !flags.no_color && IsTerminal() && std::getenv("NO_COLOR") == nullptr;
}

void Session::Print(std::string_view text) {
  // Output after a failed write would hide the gap.
  if (std::ferror(out_) != 0) return;
  std::fwrite(text.data(), 1, text.size(), out_);
  if (std::ferror(out_) != 0) output_error_ = errno;
}

void Session::PrintLine(std::string_view text) {
  Print(text);
  Print("\n");
}

bool Session::Flush() {
  if (std::fflush(out_) != 0) output_error_ = errno;
  return std::ferror(out_) == 0;
}

std::string Session::Show(std::string_view bytes) const {
  return flags.hex ? ToHex(bytes) : Escape(bytes);
}

void Session::Note(std::string_view text) {
  Flush();
  fmt::print(err_, "{}\n", text);
}

void Session::Warn(std::string_view text) const {
  std::fflush(out_);
  fmt::print(err_, "warning: {}\n", text);
}

void Session::Progress(std::string_view text) {
  if (isatty(fileno(err_)) != 1) return;
  fmt::print(err_, "\r\033[K{}", text);
  std::fflush(err_);
}

void Session::Detail(std::string_view text) {
  if (flags.verbose) Note(text);
}

int Session::Finish() {
  if (Flush() || exit_code != kDone) return exit_code;
  return Fail(kFailed,
              fmt::format("the output could not be written{}{}", output_error_ == 0 ? "" : ": ",
                          output_error_ == 0 ? "" : std::strerror(output_error_)),
              "the output is incomplete: free disk space, or write it elsewhere");
}

int Session::Fail(const Status& status) {
  // A node that refuses a certificate only closes the connection. It usually has the same
  // authorities as the client, which can therefore tell why.
  const bool unexplained = ReasonOf(status) == Reason::kUnreachable &&
                           MessageOf(status).find("TLS") == std::string_view::npos;
  const auto tls = unexplained ? OpenTls().value_or(nullptr) : nullptr;
  if (const auto own = tls ? tls->material() : nullptr; own && !own->chain.empty()) {
    const Status valid = VerifyCertificate(*own, own->chain, TlsRole::kClient).status();
    if (!valid.ok()) return Fail(status, MessageOf(valid));
  }
  if (ReasonOf(status) == Reason::kUnauthenticated && !flags.user.empty()) {
    return Fail(status, CurrentPassword(flags).given()
                            ? "check --user, and the password in --password-file or "
                              "KVCTL_PASSWORD, which takes precedence over a certificate"
                            : "check the name and password; an administrator sees the users with "
                              "`kvctl user list`");
  }
  return Fail(status, HintFor(status));
}

int Session::Fail(const Status& status, std::string_view hint) {
  const Reason reason = ReasonOf(status);
  const int code = InfoOf(reason).exit_code;
  Fail(code, MessageOf(status), hint);
  Detail(fmt::format("reason: {}", InfoOf(reason).name));
  return code;
}

int Session::Fail(int code, std::string_view error, std::string_view hint) {
  std::fflush(out_);
  const bool red = !flags.no_color && isatty(fileno(err_)) == 1;
  const std::string where =
      code == kUsage && !script_position.empty() ? script_position + ": " : "";
  fmt::print(err_, "{}error:{} {}{}\n", red ? "\033[31m" : "", red ? "\033[0m" : "", where, error);
  if (!hint.empty()) fmt::print(err_, "hint:  {}\n", hint);
  exit_code = code;
  return code;
}

}  // namespace flotilla::kvctl
