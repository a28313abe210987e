// Functions of Linux that Swift cannot call itself.
//
// Each function is a thin layer without state. Errors are negative errno values in the result. The variable errno is not used,
// since Swift code could change it.
#ifndef MARTLET_CLINUX_H
#define MARTLET_CLINUX_H

#include <stdint.h>
#include <stddef.h>
#include <stdbool.h>

/// CRC-32C (Castagnoli) of `count` bytes. `crc` is the checksum of the bytes before, 0 for none. Uses the instruction of SSE 4.2 or
/// ARMv8 if the processor has it, otherwise a table.
uint32_t martlet_crc32c(uint32_t crc, const void *bytes, size_t count);

/// The implementation with a table, for tests and for processors without the instruction.
uint32_t martlet_crc32c_table(uint32_t crc, const void *bytes, size_t count);

/// Copies `count` mapped bytes to `target`. Returns -EIO after a SIGBUS: the disk has failed, or the file was truncated.
/// `martlet_install_fault_handler` must be called once before.
int martlet_copy_mapped(void *target, const void *source, size_t count);

/// Returns 1 if `count` bytes of a mapping from `position` on are in memory, otherwise 0. A page that is being read counts as
/// absent, unlike in cachestat.
int martlet_mapped_is_resident(void *base, size_t position, size_t count);

/// Installs the SIGBUS handler of `martlet_copy_mapped`. Faults at other addresses have their default action.
int martlet_install_fault_handler(void);

/// Makes SIGILL, SIGTRAP, SIGSEGV, SIGBUS, SIGFPE and SIGABRT write a log line to standard error before they end the process. Exit
/// status and core dump stay the same.
void martlet_log_crashes(const char *version);

/// Allocates a stack for the signal handler on the calling thread. Does nothing unless `martlet_log_crashes` was called.
void martlet_use_crash_stack(void);

/// Maps blocks from 256 KiB on each by itself, so that the system has their memory again as soon as they are freed, and they leave no holes
/// between others.
void martlet_map_large_blocks(void);

/// Returns the pages of freed blocks to the system if they are more than `kept` bytes; 1 if there were any.
int martlet_return_freed_memory(size_t kept);

#include "children.h"
#include "events.h"
#include "files.h"
#include "service.h"
#include "sockets.h"
#include "transfers.h"

#endif
