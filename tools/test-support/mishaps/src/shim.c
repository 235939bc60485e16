/* A preloaded library that fills or hangs the disk of one directory, shifts the wall clock, and
 * slows the network.
 *
 * MISHAPS_DIRECTORY names the directory. MISHAPS_CONTROL names a file with a `struct control`,
 * through which shim.rs steers the faults and reads how often they took effect. */

#define _GNU_SOURCE
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <netinet/in.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define BLOCK 4096
/* The definition that this library hides. */
#define NEXT(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))

/* The fields are in the order of `Field` in shim.rs. */
static struct control {
    _Atomic int64_t capacity_blocks, is_hung, clock_offset_seconds;
    _Atomic int64_t has_no_inodes, proxied_port_max, datagram_bytes_per_second;
    _Atomic int64_t refused_writes, hung_calls, shifted_clock_calls, dropped_datagrams;
} idle, *control = &idle;

static const char *directory;

__attribute__((constructor)) static void start(void) {
    const char *path = getenv("MISHAPS_CONTROL");
    directory = getenv("MISHAPS_DIRECTORY");
    int fd = path && directory ? open(path, O_RDWR) : -1;
    control = mmap(NULL, sizeof idle, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (control == MAP_FAILED) abort();
    close(fd);
}

static int is_inside(int fd) {
    char link[32], path[PATH_MAX];
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    ssize_t len = readlink(link, path, sizeof path), prefix = strlen(directory);
    return len >= prefix && !memcmp(path, directory, prefix) &&
           (len == prefix || path[prefix] == '/');
}

static int64_t blocks(int64_t bytes) { return (bytes + BLOCK - 1) / BLOCK; }

static int64_t used_blocks(int parent, const char *name) {
    int fd = openat(parent, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *list = fd < 0 ? NULL : fdopendir(fd);
    if (!list) return 0;
    int64_t sum = 0;
    struct stat file;
    for (struct dirent *entry; (entry = readdir(list));) {
        if (!strcmp(entry->d_name, ".") || !strcmp(entry->d_name, "..")) continue;
        if (fstatat(fd, entry->d_name, &file, 0)) continue;
        sum += S_ISDIR(file.st_mode) ? used_blocks(fd, entry->d_name) : blocks(file.st_size);
    }
    closedir(list);
    return sum;
}

static void hang(int fd) {
    if (!control->is_hung || !is_inside(fd)) return;
    control->hung_calls++;
    while (control->is_hung) usleep(10000);
}

/* A node does not need what node-io zeroes in the background, so that refusal is not counted. */
static int refuse(void) {
    char thread[16] = "";
    prctl(PR_GET_NAME, thread);
    if (strcmp(thread, "node-io-files")) control->refused_writes++;
    errno = ENOSPC;
    return 1;
}

/* Whether `len` bytes at `offset` (-1: the file's position) need more blocks than are free.
 * As on a real disk, overwriting needs none, and deleting a file frees its blocks. */
static int is_refused(int fd, int64_t offset, int64_t len) {
    hang(fd);
    int64_t capacity = control->capacity_blocks;
    struct stat file;
    if (!capacity || !is_inside(fd) || fstat(fd, &file)) return 0;
    if (offset < 0) offset = fcntl(fd, F_GETFL) & O_APPEND ? file.st_size : lseek(fd, 0, SEEK_CUR);
    int64_t growth = blocks(offset + len) - blocks(file.st_size);
    if (growth <= 0 || used_blocks(AT_FDCWD, directory) + growth <= capacity) return 0;
    return refuse();
}

ssize_t write(int fd, const void *bytes, size_t len) {
    return is_refused(fd, -1, len) ? -1 : NEXT(write)(fd, bytes, len);
}

ssize_t pwrite64(int fd, const void *bytes, size_t len, off64_t offset) {
    return is_refused(fd, offset, len) ? -1 : NEXT(pwrite64)(fd, bytes, len, offset);
}

ssize_t writev(int fd, const struct iovec *parts, int count) {
    int64_t len = 0;
    for (int index = 0; index < count; index++) len += parts[index].iov_len;
    return is_refused(fd, -1, len) ? -1 : NEXT(writev)(fd, parts, count);
}

int ftruncate64(int fd, off64_t len) {
    return is_refused(fd, 0, len) ? -1 : NEXT(ftruncate64)(fd, len);
}

/* Whether `path` would be a new file on a disk without inodes. Others take those that it frees. */
static int lacks_inode(const char *path) {
    if (!control->has_no_inodes) return 0;
    size_t prefix = strlen(directory);
    if (strncmp(path, directory, prefix) || path[prefix] != '/' || !access(path, F_OK)) return 0;
    return refuse();
}

int open64(const char *path, int flags, ...) {
    va_list rest;
    va_start(rest, flags);
    mode_t mode = flags & O_CREAT || (flags & O_TMPFILE) == O_TMPFILE ? va_arg(rest, mode_t) : 0;
    va_end(rest);
    return flags & O_CREAT && lacks_inode(path) ? -1 : NEXT(open64)(path, flags, mode);
}

int mkdir(const char *path, mode_t mode) {
    return lacks_inode(path) ? -1 : NEXT(mkdir)(path, mode);
}

/* The proxy of a port has the same port, and one more bit in its loopback address. */
int connect(int fd, __CONST_SOCKADDR_ARG to, socklen_t len) {
    if (to.__sockaddr__->sa_family != AF_INET) return NEXT(connect)(fd, to, len);
    struct sockaddr_in address = *to.__sockaddr_in__;
    if (ntohs(address.sin_port) <= control->proxied_port_max) {
        address.sin_addr.s_addr |= htonl(0x00800000);
    }
    return NEXT(connect)(fd, &address, len);
}

/* Drops the datagrams that exceed the rate within a second. */
ssize_t sendto(int fd, const void *bytes, size_t len, int flags, __CONST_SOCKADDR_ARG to,
               socklen_t to_len) {
    static _Atomic int64_t second, sent;
    int64_t rate = control->datagram_bytes_per_second, now = time(NULL);
    if (atomic_exchange(&second, now) != now) sent = 0;
    if (!rate || !to_len || (sent += len) <= rate) {
        return NEXT(sendto)(fd, bytes, len, flags, to, to_len);
    }
    control->dropped_datagrams++;
    return len;
}

int fsync(int fd) {
    hang(fd);
    return NEXT(fsync)(fd);
}

int fdatasync(int fd) {
    hang(fd);
    return NEXT(fdatasync)(fd);
}

/* Calls for every clock are counted, because a program may never ask for the wall clock. */
int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = NEXT(clock_gettime)(clock, time);
    int64_t offset = control->clock_offset_seconds;
    if (result || !offset) return result;
    control->shifted_clock_calls++;
    if (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE) time->tv_sec += offset;
    return 0;
}
