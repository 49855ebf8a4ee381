// FairShare: one user's part of a pool that several share, such as a tenant's part of a buffer.
//
// A share may grow while it is no larger than what remains free. One busy user thus gets half of
// the pool, and n get 1/(n+1) each, so there is always room for a user that needs little.
//
// Any thread. The bound is soft: users that race may each take the remaining room.
#pragma once

#include <atomic>
#include <cstddef>
#include <memory>
#include <utility>

namespace flotilla {

class FairShare {
 public:
  struct Pool {
    explicit Pool(std::size_t most) : capacity(most) {}

    const std::size_t capacity;
    std::atomic<std::size_t> used = 0;
  };

  // Counts an amount for as long as it exists. A default one is empty.
  class Hold {
   public:
    Hold() = default;
    Hold(std::shared_ptr<FairShare> share, std::size_t amount)
        : share_(std::move(share)), amount_(amount) {
      share_->Add(amount_);
    }
    Hold(Hold&& other) noexcept { *this = std::move(other); }
    Hold& operator=(Hold&& other) noexcept {
      std::swap(share_, other.share_);
      std::swap(amount_, other.amount_);
      return *this;
    }
    ~Hold() {
      if (share_ != nullptr) share_->Subtract(amount_);
    }

    std::size_t amount() const { return amount_; }

   private:
    std::shared_ptr<FairShare> share_;
    std::size_t amount_ = 0;
  };

  explicit FairShare(std::shared_ptr<Pool> pool) : pool_(std::move(pool)) {}

  std::size_t used() const { return used_; }
  bool HasRoom(std::size_t more) const { return used_ + pool_->used + 2 * more <= pool_->capacity; }
  void Add(std::size_t amount) {
    used_ += amount;
    pool_->used += amount;
  }
  void Subtract(std::size_t amount) {
    used_ -= amount;
    pool_->used -= amount;
  }

 private:
  const std::shared_ptr<Pool> pool_;
  std::atomic<std::size_t> used_ = 0;
};

}  // namespace flotilla
