// ThreadSanitizer annotations for the slow paths of Swift's Synchronization.Mutex.
//
// The fast paths are inlined, so ThreadSanitizer sees their atomics. A thread that must wait or wake another thread
// calls into the uninstrumented library, so the previous owner's writes appear to race with the next owner's reads.
// This file interposes the three slow paths. Each wrapper calls the library function and reports a release before
// unlocking or an acquire after locking. Nothing is suppressed: access without the lock, or under a different lock, is
// still reported.
//
// Linked only into the binary that Tools/scripts/thread-sanitizer builds.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>

#define SWIFT __attribute__((swiftcall))
#define SELF __attribute__((swift_context)) void *self

// _MutexHandle._lockSlow(_: UInt32), ._tryLockSlow() -> Bool, ._unlockSlow()
#define LOCK "$s15Synchronization12_MutexHandleV9_lockSlowyys6UInt32VF"
#define TRY_LOCK "$s15Synchronization12_MutexHandleV12_tryLockSlowSbyF"
#define UNLOCK "$s15Synchronization12_MutexHandleV11_unlockSlowyyF"

void __tsan_acquire(void *address);
void __tsan_release(void *address);

static SWIFT void (*library_lock)(uint32_t thread, SELF);
static SWIFT bool (*library_try_lock)(SELF);
static SWIFT void (*library_unlock)(SELF);

__attribute__((constructor(101))) static void resolve_symbols(void)
{
    library_lock = dlsym(RTLD_NEXT, LOCK);
    library_try_lock = dlsym(RTLD_NEXT, TRY_LOCK);
    library_unlock = dlsym(RTLD_NEXT, UNLOCK);
    if (!library_lock || !library_try_lock || !library_unlock)
        abort();
}

SWIFT void lock_slow(uint32_t thread, SELF) __asm__(LOCK);
SWIFT bool try_lock_slow(SELF) __asm__(TRY_LOCK);
SWIFT void unlock_slow(SELF) __asm__(UNLOCK);

SWIFT void lock_slow(uint32_t thread, SELF)
{
    library_lock(thread, self);
    __tsan_acquire(self);
}

SWIFT bool try_lock_slow(SELF)
{
    bool is_locked = library_try_lock(self);
    if (is_locked)
        __tsan_acquire(self);
    return is_locked;
}

SWIFT void unlock_slow(SELF)
{
    __tsan_release(self);
    library_unlock(self);
}
