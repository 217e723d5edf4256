/* Preloaded library that moves the wall clock of a process by SHIFT_SECONDS, or by the number in SHIFT_FILE. clock_ahead.py builds it. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <linux/sockios.h>
#include <semaphore.h>
#include <stdarg.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

#ifdef SHIFT_FILE
static long read_shift(void) {
    static volatile long *shift;
    if (!shift) {
        int file = open(SHIFT_FILE, O_RDONLY);
        shift = mmap(NULL, sizeof *shift, PROT_READ, MAP_SHARED, file, 0);
        close(file);
    }
    return *shift;
}
#define SHIFT_SECONDS read_shift()
#endif

#define LOAD_ORIGINAL(name)             \
    static __typeof__(name) *original; \
    if (!original) original = dlsym(RTLD_NEXT, #name)

/* Python and Rust. */
int clock_gettime(clockid_t clock, struct timespec *now) {
    LOAD_ORIGINAL(clock_gettime);
    int result = original(clock, now);
    if (result == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) now->tv_sec += SHIFT_SECONDS;
    return result;
}

/* OpenSSL, when it verifies a certificate. */
time_t time(time_t *copy) {
    LOAD_ORIGINAL(time);
    time_t now = original(NULL) + SHIFT_SECONDS;
    if (copy) *copy = now;
    return now;
}

/* nginx and SQLite. */
int gettimeofday(struct timeval *restrict now, void *restrict zone) {
    LOAD_ORIGINAL(gettimeofday);
    int result = original(now, zone);
    if (result == 0) now->tv_sec += SHIFT_SECONDS;
    return result;
}

/* A Python that was built for a glibc before 2.30 waits for locks until a time of the wall clock. */
int sem_timedwait(sem_t *restrict semaphore, const struct timespec *restrict deadline) {
    LOAD_ORIGINAL(sem_timedwait);
    return original(semaphore, &(struct timespec){deadline->tv_sec - SHIFT_SECONDS, deadline->tv_nsec});
}

/* The media engine compares a datagram's arrival time with the wall clock, and would take the shift for an overload. */
int ioctl(int descriptor, unsigned long request, ...) {
    LOAD_ORIGINAL(ioctl);
    va_list arguments;
    va_start(arguments, request);
    void *argument = va_arg(arguments, void *);
    va_end(arguments);
    int result = original(descriptor, request, argument);
    if (result == 0 && request == SIOCGSTAMP_OLD) ((struct timeval *)argument)->tv_sec += SHIFT_SECONDS;
    return result;
}
