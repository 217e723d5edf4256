/* Joins two TAP devices like a cable with loss, delay, reordering and a limited rate, for kernels without netem.
 *
 *     network_shaper NEAR FAR
 *
 * Prints "ready" once both devices exist. Each line of standard input sets one direction, named by the device that its frames go to:
 *
 *     near|far LOSS_PERCENT DELAY_MS KBIT_PER_S QUEUE_MS BURST_MS SEED LATE_PERCENT LATE_MS
 *
 * and is answered with "done". A rate of 0 is unlimited. Frames that would wait longer than the queue allows are dropped, as in a
 * router. With a BURST_MS of 0, frames are lost independently. Otherwise all frames are lost during bursts of that mean length, whose
 * times depend only on SEED (Gilbert model). LATE_PERCENT of the frames take LATE_MS longer, so that others overtake them.
 * The program ends with standard input.
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <linux/if_tun.h>
#include <math.h>
#include <net/if.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <time.h>
#include <unistd.h>

enum { NEAR, FAR, MAX_FRAME = 1600, MAX_QUEUED = 16384 };

struct frame {
    double due;
    ssize_t size;
    char bytes[MAX_FRAME];
};

struct ring {
    unsigned long head, tail;
    struct frame frames[MAX_QUEUED];
};

/* All times are in seconds, the rate in bits per second. */
struct direction {
    double loss, delay, rate, queue, burst, late_share, late_delay;
    double burst_begin, burst_end; /* the current or next burst of loss */
    unsigned short burst_random[3];
    double free_at; /* when the last queued frame has been transmitted */
    struct ring punctual, late;
};

static double now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return (double)time.tv_sec + (double)time.tv_nsec / 1e9;
}

static int open_tap(const char *name) {
    struct ifreq request = {.ifr_flags = IFF_TAP | IFF_NO_PI};
    strncpy(request.ifr_name, name, IFNAMSIZ - 1);
    int device = open("/dev/net/tun", O_RDWR | O_NONBLOCK);
    if (device < 0 || ioctl(device, TUNSETIFF, &request) < 0) {
        perror(name);
        exit(1);
    }
    return device;
}

static double draw_duration(struct direction *to, double mean) { return -mean * log(1 - erand48(to->burst_random)); }

static int is_lost(struct direction *to, double arrival) {
    if (to->burst <= 0 || to->loss <= 0) return drand48() < to->loss;
    while (to->burst_end <= arrival) {
        to->burst_begin = to->burst_end + draw_duration(to, to->burst * (1 - to->loss) / to->loss);
        to->burst_end = to->burst_begin + draw_duration(to, to->burst);
    }
    return arrival >= to->burst_begin;
}

static void receive(struct direction *to, int source) {
    for (;;) {
        int is_late = to->late_share > 0 && drand48() < to->late_share;
        struct ring *ring = is_late ? &to->late : &to->punctual;
        if (ring->head - ring->tail == MAX_QUEUED) return;
        struct frame *frame = &ring->frames[ring->head % MAX_QUEUED];
        frame->size = read(source, frame->bytes, MAX_FRAME);
        if (frame->size <= 0) return;
        double arrival = now();
        if (is_lost(to, arrival)) continue;
        double start = arrival > to->free_at ? arrival : to->free_at;
        if (to->rate > 0) {
            if (start - arrival > to->queue) continue;
            start += (double)frame->size * 8 / to->rate;
            to->free_at = start;
        }
        frame->due = start + to->delay + (is_late ? to->late_delay : 0);
        ring->head++;
    }
}

static double next_due(const struct ring *ring) {
    return ring->tail == ring->head ? INFINITY : ring->frames[ring->tail % MAX_QUEUED].due;
}

static void deliver(struct ring *ring, int target) {
    for (; ring->tail != ring->head; ring->tail++) {
        struct frame *frame = &ring->frames[ring->tail % MAX_QUEUED];
        if (frame->due > now()) return;
        if (write(target, frame->bytes, (size_t)frame->size) < 0) continue; /* the device is down: the frame is lost */
    }
}

int main(int count, char **names) {
    if (count != 3) {
        fprintf(stderr, "usage: network_shaper NEAR FAR\n");
        return 2;
    }
    int devices[] = {open_tap(names[1]), open_tap(names[2])};
    static struct direction towards[2];
    setvbuf(stdin, NULL, _IONBF, 0); /* poll does not see what stdio has buffered */
    puts("ready");
    fflush(stdout);
    for (;;) {
        double wait = 1;
        for (int end = NEAR; end <= FAR; end++) {
            struct direction *to = &towards[end];
            double left = fmin(next_due(&to->punctual), next_due(&to->late)) - now();
            if (left < wait) wait = left > 0 ? left : 0;
        }
        struct timespec timeout = {(time_t)wait, (long)((wait - (double)(time_t)wait) * 1e9)};
        struct pollfd inputs[] = {{devices[NEAR], POLLIN, 0}, {devices[FAR], POLLIN, 0}, {STDIN_FILENO, POLLIN, 0}};
        if (ppoll(inputs, 3, &timeout, NULL) < 0) continue;
        for (int end = NEAR; end <= FAR; end++) {
            receive(&towards[end], devices[!end]);
            deliver(&towards[end].punctual, devices[end]);
            deliver(&towards[end].late, devices[end]);
        }
        if (inputs[2].revents) {
            char end[8];
            double loss, delay, rate, queue, burst, late_share, late_delay;
            unsigned short seed;
            if (scanf("%7s %lf %lf %lf %lf %lf %hu", end, &loss, &delay, &rate, &queue, &burst, &seed) != 7) return 0;
            if (scanf("%lf %lf", &late_share, &late_delay) != 2) return 0;
            struct direction *to = &towards[strcmp(end, "near") ? FAR : NEAR];
            to->loss = loss / 100;
            to->delay = delay / 1e3;
            to->rate = rate * 1e3;
            to->queue = queue / 1e3;
            to->burst = burst / 1e3;
            to->late_share = late_share / 100;
            to->late_delay = late_delay / 1e3;
            to->burst_end = now();
            memcpy(to->burst_random, (unsigned short[]){0x330e, seed, 0}, sizeof to->burst_random); /* as srand48 does */
            puts("done");
            fflush(stdout);
        }
    }
}
