// SIGBUS-safe reads of memory-mapped files.
//
// Reading a mapping raises SIGBUS if the disk fails or the file was truncated. Swift cannot recover from a signal, so
// the copy is done in C, where the handler can jump back to a sigsetjmp.
#include "CLinux.h"
#include "crash.h"
#include <errno.h>
#include <setjmp.h>
#include <signal.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

static __thread sigjmp_buf *fault_target;

static void on_fault(int number, siginfo_t *info, void *context) {
    if (fault_target) siglongjmp(*fault_target, 1);
    martlet_log_crash(number, info, context);
    signal(number, SIG_DFL);
    raise(number);
}

int martlet_install_fault_handler(void) {
    struct sigaction action;
    memset(&action, 0, sizeof action);
    action.sa_sigaction = on_fault;
    action.sa_flags = SA_SIGINFO | SA_NODEFER;
    sigemptyset(&action.sa_mask);
    return sigaction(SIGBUS, &action, NULL) == 0 ? 0 : -errno;
}

int martlet_copy_mapped(void *target, const void *source, size_t count) {
    sigjmp_buf buffer;
    if (sigsetjmp(buffer, 0)) {
        fault_target = NULL;
        return -EIO;
    }
    fault_target = &buffer;
    __asm__ volatile("" ::: "memory");
    memcpy(target, source, count);
    __asm__ volatile("" ::: "memory");
    fault_target = NULL;
    return 0;
}

int martlet_mapped_is_resident(void *base, size_t position, size_t count) {
    unsigned char residency[1024];
    size_t page = (size_t)sysconf(_SC_PAGESIZE);
    size_t start = position / page * page, end = position + count;
    while (start < end) {
        size_t length = end - start < page * sizeof residency ? end - start : page * sizeof residency;
        if (mincore((char *)base + start, length, residency) != 0) return 0;
        size_t pages = (length + page - 1) / page;
        for (size_t index = 0; index < pages; index++)
            if (!(residency[index] & 1)) return 0;
        start += length;
    }
    return 1;
}
