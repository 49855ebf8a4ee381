// Ballast: disk space that the process holds, and frees when another program has filled the disk.
// Deletions need that room before they can free any. The file has no name, so it is in no copy of
// the data directory, and is freed when the process ends.
//
// Not thread-safe.
#pragma once

#include <spdlog/logger.h>

#include <cstdint>
#include <memory>
#include <string>
#include <utility>

namespace flotilla {

class Ballast {
 public:
  // It takes a quarter of `reserve_bytes`, and only from space beyond that reserve.
  Ballast(std::string directory, std::uint64_t reserve_bytes,
          std::shared_ptr<spdlog::logger> logger)
      : directory_(std::move(directory)),
        reserve_bytes_(reserve_bytes),
        logger_(std::move(logger)) {}
  Ballast(const Ballast&) = delete;
  Ballast& operator=(const Ballast&) = delete;
  ~Ballast() { Release(); }

  // Call it periodically.
  void Check();

 private:
  void Release();

  const std::string directory_;
  const std::uint64_t reserve_bytes_;
  const std::shared_ptr<spdlog::logger> logger_;
  int file_ = -1;
  bool supported_ = true;
};

}  // namespace flotilla
