#include "cmd/kvctl/transfer/output_file.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <utility>

#include "cmd/kvctl/output/text.h"

namespace flotilla::kvctl {

OutputFile::OutputFile() {
  struct sigaction ignore = {};
  ignore.sa_handler = SIG_IGN;
  sigaction(SIGPIPE, &ignore, &previous_pipe_action_);
  sigaction(SIGXFSZ, &ignore, &previous_size_action_);
}

OutputFile::~OutputFile() {
  if (descriptor_ >= 0) close(descriptor_);
  if (atomic()) unlink(temporary_.c_str());
  sigaction(SIGPIPE, &previous_pipe_action_, nullptr);
  sigaction(SIGXFSZ, &previous_size_action_, nullptr);
}

Status OutputFile::Open(const std::string& path) {
  name_ = path == "-" ? "standard output" : Escape(path);
  struct stat existing = {};
  const bool exists = stat(path.c_str(), &existing) == 0;
  if (path == "-" || path == "/dev/stdout") {
    std::fflush(stdout);
    descriptor_ = fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, 0);
  } else if (exists && (!S_ISREG(existing.st_mode) || path.starts_with("/dev/fd/"))) {
    descriptor_ = open(path.c_str(), O_WRONLY | O_APPEND | O_CLOEXEC);
  } else {
    // A rename would replace even a file that its owner has protected.
    if (exists && access(path.c_str(), W_OK) != 0) return WriteError();
    RETURN_IF_ERROR(OpenTemporary(path));
    if (exists && fchmod(descriptor_, existing.st_mode & 0777) != 0) return WriteError();
  }
  return descriptor_ >= 0 ? absl::OkStatus() : WriteError();
}

Status OutputFile::OpenTemporary(const std::string& path) {
  // Replace the file that a symbolic link points to, and not the link.
  std::error_code error;
  std::filesystem::path target = std::filesystem::canonical(path, error);
  if (error) target = path;
  target_ = target.string();
  for (int attempt = 0;; ++attempt) {
    target.replace_filename(fmt::format(".kvctl-export-{}-{}.tmp", getpid(), attempt));
    descriptor_ = open(target.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (descriptor_ >= 0) break;
    if (errno != EEXIST) return WriteError();
  }
  temporary_ = target.string();
  return absl::OkStatus();
}

Status OutputFile::Write(std::string_view bytes) {
  while (!bytes.empty()) {
    const ssize_t count = write(descriptor_, bytes.data(), bytes.size());
    if (count < 0) return WriteError();
    bytes.remove_prefix(static_cast<std::size_t>(count));
  }
  return absl::OkStatus();
}

Status OutputFile::Commit() {
  if (atomic() && fsync(descriptor_) != 0) return WriteError();
  if (close(std::exchange(descriptor_, -1)) != 0) return WriteError();
  if (!atomic()) return absl::OkStatus();
  if (std::rename(temporary_.c_str(), target_.c_str()) != 0) return WriteError();
  temporary_.clear();
  // Make the new name durable. Some file systems cannot sync a directory, which is no error.
  const std::filesystem::path parent = std::filesystem::path(target_).replace_filename(".");
  if (const int directory = open(parent.c_str(), O_RDONLY | O_CLOEXEC); directory >= 0) {
    fsync(directory);
    close(directory);
  }
  return absl::OkStatus();
}

bool OutputFile::IsTerminal() const { return isatty(descriptor_) == 1; }

Status OutputFile::WriteError() const {
  return Error(Reason::kInternal, fmt::format("cannot write {}: {}", name_, std::strerror(errno)));
}

}  // namespace flotilla::kvctl
