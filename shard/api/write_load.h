// WriteLoad: what a shard's writes cost its leader, averaged over a few seconds.
#pragma once

namespace flotilla {

struct WriteLoad {
  double bytes_per_s = 0;
  // The share of a core that applying them takes.
  double apply_share = 0;

  // Whether either figure is above this part of its limit.
  bool Exceeds(const WriteLoad& limit, double part = 1) const {
    return bytes_per_s > part * limit.bytes_per_s || apply_share > part * limit.apply_share;
  }
  bool operator==(const WriteLoad&) const = default;
};

}  // namespace flotilla
