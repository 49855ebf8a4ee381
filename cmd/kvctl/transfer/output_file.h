// OutputFile: the destination of an export. A regular file appears under its name only when it is
// complete; a pipe or a device is written directly.
//
// While one exists, SIGPIPE and SIGXFSZ are ignored, so that writes report them as errors. Use it
// on the main thread only.
#pragma once

#include <csignal>
#include <string>
#include <string_view>

#include "base/status.h"

namespace flotilla::kvctl {

class OutputFile {
 public:
  OutputFile();
  // Removes the temporary file unless Commit() has succeeded.
  ~OutputFile();
  OutputFile(const OutputFile&) = delete;
  OutputFile& operator=(const OutputFile&) = delete;

  // Call it once, first. "-" is standard output.
  Status Open(const std::string& path);
  Status Write(std::string_view bytes);
  // Syncs a regular file and gives it its name, replacing any earlier file.
  Status Commit();

  // Whether nothing is visible before Commit().
  bool atomic() const { return !temporary_.empty(); }
  bool IsTerminal() const;

 private:
  Status OpenTemporary(const std::string& path);
  // Describes errno.
  Status WriteError() const;

  std::string name_;  // For messages.
  std::string target_;
  std::string temporary_;
  int descriptor_ = -1;
  struct sigaction previous_pipe_action_ = {};
  struct sigaction previous_size_action_ = {};
};

}  // namespace flotilla::kvctl
