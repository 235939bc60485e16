// Preloaded into a program under callgrind: once the FIFO `disk` exists, it stops the clocks, marks
// the arrival of each request, and lets each sync wait for a byte from that FIFO.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

// The readings at which CLOCK_REALTIME and CLOCK_MONOTONIC have stopped.
static struct timespec stopped[2];
static _Atomic int is_frozen;
static int disk;

// rustix finds its clock through prctl(PR_GET_AUXV), which names a vDSO that valgrind has unmapped.
// If that call fails, it reads /proc/self/auxv, which valgrind emulates.
__attribute__((constructor)) static void hide_vdso(void) {
    struct sock_filter filter[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_prctl, 0, 3),
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, args)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, 0x41555856, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EINVAL),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
    prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &(struct sock_fprog){6, filter}, 0, 0);
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    if (is_frozen && (clock == CLOCK_REALTIME || clock == CLOCK_MONOTONIC)) {
        *time = stopped[clock == CLOCK_MONOTONIC];
        return 0;
    }
    int result = syscall(SYS_clock_gettime, clock, time);
    // A thread sleeps until a reading of this clock, which the kernel's then does not reach.
    if (clock == CLOCK_MONOTONIC) time->tv_sec += 24 * 3600;
    return result;
}

int epoll_wait(int poller, struct epoll_event *events, int count, int timeout) {
    return syscall(SYS_epoll_wait, poller, events, count, is_frozen && timeout ? -1 : timeout);
}

int fdatasync(int file) {
    char byte;
    return is_frozen ? read(disk, &byte, 1) - 1 : syscall(SYS_fdatasync, file);
}

// Callgrind dumps its counts before this function, and the system call shows in its trace.
__attribute__((noinline)) void begin_window(void) { getppid(); }

ssize_t recv(int socket, void *buffer, size_t capacity, int flags) {
    ssize_t len = syscall(SYS_recvfrom, socket, buffer, capacity, flags, NULL, NULL);
    if (len < 2 || memcmp((char *)buffer + len - 2, "\r\n", 2)) return len;
    if (!is_frozen && (disk = open("disk", O_RDWR)) >= 0) {
        clock_gettime(CLOCK_REALTIME, &stopped[0]);
        clock_gettime(CLOCK_MONOTONIC, &stopped[1]);
        is_frozen = 1;
    }
    if (is_frozen) begin_window();
    return len;
}
