// Wrappers for Linux APIs that Swift cannot call directly.
//
// Each function is a thin, stateless wrapper. Errors are returned as negative errno values rather than through `errno`,
// which Swift code could overwrite.
#ifndef MARTLET_CLINUX_H
#define MARTLET_CLINUX_H

#include <stdint.h>
#include <stddef.h>
#include <stdbool.h>

/// Returns the CRC-32C (Castagnoli) of `count` bytes. `crc` is the checksum of the preceding bytes, or 0 to start. Uses
/// the SSE 4.2 or ARMv8 CRC instruction if available, otherwise a lookup table.
uint32_t martlet_crc32c(uint32_t crc, const void *bytes, size_t count);

/// The table-based implementation, for tests and for CPUs without a CRC instruction.
uint32_t martlet_crc32c_table(uint32_t crc, const void *bytes, size_t count);

/// Copies `count` mapped bytes to `target`. Returns -EIO on SIGBUS, which means that the disk failed or the file was
/// truncated. Call `martlet_install_fault_handler` once first.
int martlet_copy_mapped(void *target, const void *source, size_t count);

/// Returns 1 if the `count` mapped bytes at `position` are resident, otherwise 0. Unlike cachestat, this treats a page
/// that is still being read from disk as not resident.
int martlet_mapped_is_resident(void *base, size_t position, size_t count);

/// Installs the SIGBUS handler for `martlet_copy_mapped`. Other faults keep their default action.
int martlet_install_fault_handler(void);

/// Logs a line to standard error before SIGILL, SIGTRAP, SIGSEGV, SIGBUS, SIGFPE, or SIGABRT terminates the process.
/// The exit status and core dump are preserved.
void martlet_log_crashes(const char *version);

/// Makes that line a JSON object. Call before starting threads.
void martlet_log_crashes_as_json(void);

/// Allocates a stack for the signal handler on the calling thread. Does nothing unless `martlet_log_crashes` was called.
void martlet_use_crash_stack(void);

/// Makes malloc use a separate mapping for each allocation of 256 KiB or more. Such allocations return to the OS as
/// soon as they are freed and do not fragment the heap.
void martlet_map_large_blocks(void);

/// Limits the number of heaps among which malloc divides the threads, unless the operator has set MALLOC_ARENA_MAX.
void martlet_limit_arenas(int count);

/// Releases free heap pages to the OS if they exceed `kept` bytes. Returns 1 if any memory was released.
int martlet_return_freed_memory(size_t kept);

#include "children.h"
#include "events.h"
#include "files.h"
#include "service.h"
#include "sockets.h"
#include "transfers.h"

#endif
