/* Preloaded library that adds seeded delays to the connections and threads of Python processes. See delays.py.
 *
 * A connection is delayed by hiding its readiness from the main thread's event loop, so other connections overtake it.
 * A thread pauses after it has sent or woken up, and before it makes a file durable.
 * All delays are far shorter than the product's timers, and nothing is lost or reordered within a connection.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

enum {
    CONNECTION_ODDS = 3, /* one event in so many is delayed */
    CONNECTION_MICROS = 40000,
    THREAD_ODDS = 8,
    THREAD_MICROS = 15000,
    REST = 3, /* a delay is followed by this multiple of its length without one, so that queues empty again */
    STEP_MICROS = 1000,
    DESCRIPTORS = 4096,
};

/* Monotonic times in microseconds. */
struct delay {
    int64_t ends, next_allowed;
};

static int is_active;
static uint64_t seed, threads;
static struct delay connections[DESCRIPTORS];
static __thread struct delay thread_delay;
static __thread uint64_t state;

#define ORIGINAL(name) ({ static __typeof__(&name) found; found ? found : (found = dlsym(RTLD_NEXT, #name)); })

static int64_t now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * 1000000LL + time.tv_nsec / 1000;
}

/* Return the next number of this thread's linear congruential generator. */
static uint32_t draw(void) {
    if (!state) state = (seed * 1000003 + __atomic_add_fetch(&threads, 1, __ATOMIC_RELAXED)) * 0x9e3779b97f4a7c15;
    state = state * 6364136223846793005 + 1442695040888963407;
    return state >> 32;
}

/* Give each forked process delays of its own. */
static void before_fork(void) { draw(); }

static void in_child(void) {
    seed = draw();
    state = 0;
}

__attribute__((constructor)) static void start(void) {
    const char *text = getenv("TEST_DELAYS_SEED");
    is_active = text && dlsym(RTLD_DEFAULT, "Py_Initialize");
    if (!is_active) return;
    seed = strtoull(text, NULL, 10);
    pthread_atfork(before_fork, NULL, in_child);
}

/* Turn the delays of this process on or off, and return the previous setting. */
int set_delays_active(int value) { return __atomic_exchange_n(&is_active, value, __ATOMIC_RELAXED); }

/* Return the microseconds that remain of a delay, after possibly beginning a new one. */
static int64_t remaining(struct delay *delay, int odds, int longest) {
    int64_t time = now();
    if (time >= delay->next_allowed && draw() % odds == 0) {
        int64_t length = draw() % longest;
        *delay = (struct delay){time + length, time + length * (1 + REST)};
    }
    return delay->ends - time;
}

static void pause_thread(void) {
    int error = errno;
    int64_t micros = is_active ? remaining(&thread_delay, THREAD_ODDS, THREAD_MICROS) : 0;
    if (micros > 0) usleep(micros);
    errno = error;
}

static int is_delayed(int descriptor) {
    int type;
    socklen_t size = sizeof type;
    if (descriptor < 0 || descriptor >= DESCRIPTORS) return 0;
    if (getsockopt(descriptor, SOL_SOCKET, SO_TYPE, &type, &size) || type != SOCK_STREAM) return 0;
    return remaining(&connections[descriptor], CONNECTION_ODDS, CONNECTION_MICROS) > 0;
}

/* Remove the events of delayed connections. asyncio and libuv are level-triggered, so the kernel repeats those events. */
static int without_delayed(struct epoll_event *events, int count) {
    int kept = 0;
    for (int index = 0; index < count; index++)
        if (!is_delayed(events[index].data.fd)) events[kept++] = events[index];
    return kept;
}

#define PAUSING_AFTER(call) ({ __typeof__(call) result = call; pause_thread(); result; })

int epoll_pwait(int poller, struct epoll_event *events, int size, int millis, const sigset_t *mask) {
    if (!is_active || gettid() != getpid()) return PAUSING_AFTER(ORIGINAL(epoll_pwait)(poller, events, size, millis, mask));
    int64_t deadline = now() + millis * 1000LL;
    for (;;) {
        int count = ORIGINAL(epoll_pwait)(poller, events, size, millis, mask);
        if (count <= 0) return count;
        count = without_delayed(events, count);
        if (count || millis == 0) return count;
        if (usleep(STEP_MICROS)) return -1;
        int64_t left = deadline - now();
        if (millis > 0) millis = left > 0 ? (left + 999) / 1000 : 0;
    }
}

int epoll_wait(int poller, struct epoll_event *events, int size, int millis) {
    return epoll_pwait(poller, events, size, millis, NULL);
}

int poll(struct pollfd *files, nfds_t count, int millis) { return PAUSING_AFTER(ORIGINAL(poll)(files, count, millis)); }

/* Python's locks and queues wake their threads here. */
int sem_wait(sem_t *semaphore) { return PAUSING_AFTER(ORIGINAL(sem_wait)(semaphore)); }

ssize_t send(int socket, const void *data, size_t size, int flags) {
    return PAUSING_AFTER(ORIGINAL(send)(socket, data, size, flags));
}

ssize_t sendto(int socket, const void *data, size_t size, int flags, const struct sockaddr *to, socklen_t to_size) {
    return PAUSING_AFTER(ORIGINAL(sendto)(socket, data, size, flags, to, to_size));
}

ssize_t sendmsg(int socket, const struct msghdr *message, int flags) {
    return PAUSING_AFTER(ORIGINAL(sendmsg)(socket, message, flags));
}

int sendmmsg(int socket, struct mmsghdr *messages, unsigned count, int flags) {
    return PAUSING_AFTER(ORIGINAL(sendmmsg)(socket, messages, count, flags));
}

int fsync(int file) {
    pause_thread();
    return ORIGINAL(fsync)(file);
}

int fdatasync(int file) {
    pause_thread();
    return ORIGINAL(fdatasync)(file);
}
