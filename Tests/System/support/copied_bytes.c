// Counts the bytes that a program copies: preloaded, it stands before memcpy and memmove, and adds to a number in a file.
//
//     COPIED_BYTES=counter LD_PRELOAD=copied_bytes.so program

#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

static uint64_t own;
static uint64_t *count = &own;

__attribute__((constructor)) static void begin(void) {
    const char *path = getenv("COPIED_BYTES");
    int file = path ? open(path, O_RDWR | O_CREAT, 0600) : -1;
    if (file < 0 || ftruncate(file, sizeof own) != 0) return;
    void *shared = mmap(0, sizeof own, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (shared != MAP_FAILED) count = shared;
    close(file);
}

// Byte by byte would count as instructions of the program: the string instruction is one.
static void copy(void *to, const void *from, size_t size) { __asm__ volatile("rep movsb" : "+D"(to), "+S"(from), "+c"(size) : : "memory"); }

void *memcpy(void *restrict to, const void *restrict from, size_t size) {
    __atomic_fetch_add(count, size, __ATOMIC_RELAXED);
    copy(to, from, size);
    return to;
}

void *memmove(void *to, const void *from, size_t size) {
    __atomic_fetch_add(count, size, __ATOMIC_RELAXED);
    if ((uintptr_t)to - (uintptr_t)from >= size) {
        copy(to, from, size);
    } else {
        for (size_t left = size; left > 0; left--) ((char *)to)[left - 1] = ((const char *)from)[left - 1];
    }
    return to;
}
