// The memory that the C library keeps for this process.
#include "CLinux.h"
#include <fcntl.h>
#include <malloc.h>
#include <stdio.h>
#include <unistd.h>

void martlet_map_large_blocks(void) {
    // Otherwise the library raises the first limit with each large block that is freed, up to 32 MiB.
    mallopt(M_MMAP_THRESHOLD, 256 << 10);
    mallopt(M_TRIM_THRESHOLD, 2 << 20);
}

/// The resident bytes that are no part of a file; 0 if they are not known.
static size_t resident_without_files(void) {
    char text[128];
    int file = open("/proc/self/statm", O_RDONLY | O_CLOEXEC);
    if (file < 0) return 0;
    ssize_t count = read(file, text, sizeof text - 1);
    close(file);
    size_t resident, of_files;
    if (count <= 0) return 0;
    text[count] = 0;
    if (sscanf(text, "%*u %zu %zu", &resident, &of_files) != 2 || resident < of_files) return 0;
    return (resident - of_files) * (size_t)sysconf(_SC_PAGESIZE);
}

int martlet_return_freed_memory(size_t kept) {
    struct mallinfo2 now = mallinfo2();
    if (resident_without_files() <= now.uordblks + now.hblkhd + kept) return 0;
    return malloc_trim(0);
}
