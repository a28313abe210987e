// Controls how much memory glibc's allocator retains.
#include "CLinux.h"
#include <fcntl.h>
#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

void martlet_map_large_blocks(void) {
    // By default, glibc raises the mmap threshold whenever a large block is freed, up to 32 MiB.
    mallopt(M_MMAP_THRESHOLD, 256 << 10);
    mallopt(M_TRIM_THRESHOLD, 2 << 20);
}

void martlet_limit_arenas(int count) {
    if (!getenv("MALLOC_ARENA_MAX")) mallopt(M_ARENA_MAX, count);
}

/// Returns the resident anonymous (not file-backed) memory in bytes, or 0 if unknown.
static size_t anonymous_resident_bytes(void) {
    char text[128];
    int file = open("/proc/self/statm", O_RDONLY | O_CLOEXEC);
    if (file < 0) return 0;
    ssize_t count = read(file, text, sizeof text - 1);
    close(file);
    size_t resident, file_backed;
    if (count <= 0) return 0;
    text[count] = 0;
    if (sscanf(text, "%*u %zu %zu", &resident, &file_backed) != 2 || resident < file_backed) return 0;
    return (resident - file_backed) * (size_t)sysconf(_SC_PAGESIZE);
}

int martlet_return_freed_memory(size_t kept) {
    struct mallinfo2 heap = mallinfo2();
    if (anonymous_resident_bytes() <= heap.uordblks + heap.hblkhd + kept) return 0;
    return malloc_trim(0);
}
