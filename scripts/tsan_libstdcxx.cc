// Tells ThreadSanitizer that a wait on a latch or an atomic has acquired it. Every program of the
// tsan preset links this file.
//
// The load that ends such a wait may happen inside libstdc++, which is not instrumented.

#include <atomic>

using WaitArguments = std::__detail::__wait_args_base;
using WaitResult = std::__detail::__wait_result_type;

// NOLINTNEXTLINE(bugprone-reserved-identifier)
extern "C" void __tsan_acquire(void* address);

// The linker's --wrap connects these with std::__detail::__wait_impl().
WaitResult LibraryWait(const void* address, WaitArguments& arguments) asm(
    "__real__ZNSt8__detail11__wait_implEPKvRNS_16__wait_args_baseE");
WaitResult AnnouncedWait(const void* address, WaitArguments& arguments) asm(
    "__wrap__ZNSt8__detail11__wait_implEPKvRNS_16__wait_args_baseE");

WaitResult AnnouncedWait(const void* address, WaitArguments& arguments) {
  const WaitResult result = LibraryWait(address, arguments);
  __tsan_acquire(const_cast<void*>(address));
  return result;
}
