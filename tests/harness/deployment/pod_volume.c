/* Preloaded library that injects faults into the file system at $POD_VOLUME, while a file $POD_VOLUME.<fault> exists.
 * pod_volume.py builds it, and describes the faults. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

static int has_fault(int descriptor, const char *fault) {
    const char *volume = getenv("POD_VOLUME");
    struct stat file, root;
    char path[PATH_MAX];
    if (!volume || fstat(descriptor, &file) || stat(volume, &root) || file.st_dev != root.st_dev) return 0;
    snprintf(path, sizeof path, "%s.%s", volume, fault);
    return access(path, F_OK) == 0;
}

#define INTERCEPT(name, is_sync, ...)                                      \
    static __typeof__(name) *original;                                     \
    if (!original) original = dlsym(RTLD_NEXT, #name);                     \
    while (has_fault(descriptor, "hanging")) usleep(50000);                \
    if (is_sync && has_fault(descriptor, "slow")) sleep(1);                \
    if (!has_fault(descriptor, "read-only")) return original(__VA_ARGS__); \
    errno = EROFS;                                                         \
    return -1

int fsync(int descriptor) { INTERCEPT(fsync, 1, descriptor); }
int fdatasync(int descriptor) { INTERCEPT(fdatasync, 1, descriptor); }
ssize_t write(int descriptor, const void *bytes, size_t count) { INTERCEPT(write, 0, descriptor, bytes, count); }

ssize_t pwrite64(int descriptor, const void *bytes, size_t count, off64_t offset) {
    INTERCEPT(pwrite64, 0, descriptor, bytes, count, offset);
}
