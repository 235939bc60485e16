// Preloaded into a server. Appends each change of a file below $ROOT, and each sync, to $TRACE.
// disk.py has the format. It also compares the result with the real files, so a call that is
// missing here fails the test.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

enum kind {
    NEW_FILE = 'C',
    NEW_FOLDER = 'D',
    RENAME = 'R',
    UNLINK = 'U',
    WRITE = 'W',
    ZEROS = 'Z',
    TRUNCATE = 'T',
    SYNC_BEGIN = 'B',
    SYNC_END = 'S',
};

static int trace = -1;
static const char *root;
// By descriptor: whether the file is below the root.
static bool tracked[1 << 16];
// Held from a call until its event is written, so that the trace has the real order.
static pthread_mutex_t order = PTHREAD_MUTEX_INITIALIZER;

__attribute__((constructor)) static void open_trace(void) {
    root = getenv("ROOT");
    trace = syscall(SYS_openat, AT_FDCWD, getenv("TRACE"), O_WRONLY | O_APPEND | O_CLOEXEC);
}

static void note(enum kind kind, int64_t inode, int64_t number, const void *bytes, size_t len) {
    int64_t head[] = {kind, inode, number, len};
    struct iovec parts[] = {{head, sizeof head}, {(void *)bytes, len}};
    if (syscall(SYS_writev, trace, parts, 2) != (long)(sizeof head + len)) abort();
}

static void lock(void) { pthread_mutex_lock(&order); }

static long unlock(long result) {
    pthread_mutex_unlock(&order);
    return result;
}

static bool is_tracked(int fd) { return (size_t)fd < sizeof tracked && tracked[fd]; }

static int64_t inode_at(int folder, const char *path) {
    struct stat status;
    if (fstatat(folder, path, &status, AT_EMPTY_PATH)) abort();
    return status.st_ino;
}

static int64_t inode(int fd) { return inode_at(fd, ""); }

// Writes the absolute form of a path, and returns whether it is below the root.
static bool resolve(int folder, const char *path, char *absolute) {
    long len = 0;
    if (*path != '/') {
        char link[40] = "/proc/self/cwd";
        if (folder != AT_FDCWD) sprintf(link, "/proc/self/fd/%d", folder);
        len = readlink(link, absolute, PATH_MAX / 2);
        if (len < 0) return false;
        absolute[len++] = '/';
    }
    snprintf(absolute + len, PATH_MAX - len, "%s", path);
    return root && strncmp(absolute, root, strlen(root)) == 0;
}

int open64(const char *path, int flags, ...) {
    va_list more;
    va_start(more, flags);
    int mode = flags & O_CREAT || (flags & O_TMPFILE) == O_TMPFILE ? va_arg(more, int) : 0;
    va_end(more);
    char absolute[PATH_MAX];
    if (!resolve(AT_FDCWD, path, absolute)) return syscall(SYS_openat, AT_FDCWD, path, flags, mode);

    lock();
    bool is_new = flags & O_CREAT && access(path, F_OK) != 0;
    int fd = syscall(SYS_openat, AT_FDCWD, path, flags, mode);
    if ((size_t)fd < sizeof tracked) {
        tracked[fd] = true;
        if (is_new) {
            note(NEW_FILE, inode(fd), 0, absolute, strlen(absolute));
        } else if (flags & O_TRUNC) {
            note(TRUNCATE, inode(fd), 0, "", 0);
        }
    }
    return unlock(fd);
}

int close(int fd) {
    if (is_tracked(fd)) tracked[fd] = false;
    return syscall(SYS_close, fd);
}

static void note_write(int fd, int64_t offset, const char *bytes, int64_t len) {
    if (len <= 0) return;
    // Journals write megabytes of zeros ahead, of which the trace needs only the length.
    if (bytes[0] == 0 && memcmp(bytes, bytes + 1, len - 1) == 0) {
        note(ZEROS, inode(fd), offset, &len, sizeof len);
    } else {
        note(WRITE, inode(fd), offset, bytes, len);
    }
}

ssize_t pwrite64(int fd, const void *bytes, size_t len, off64_t offset) {
    if (!is_tracked(fd)) return syscall(SYS_pwrite64, fd, bytes, len, offset);
    lock();
    long written = syscall(SYS_pwrite64, fd, bytes, len, offset);
    note_write(fd, offset, bytes, written);
    return unlock(written);
}

ssize_t write(int fd, const void *bytes, size_t len) {
    if (!is_tracked(fd)) return syscall(SYS_write, fd, bytes, len);
    lock();
    long written = syscall(SYS_write, fd, bytes, len);
    note_write(fd, lseek(fd, 0, SEEK_CUR) - written, bytes, written);
    return unlock(written);
}

// Without these two calls, Rust copies a file with ordinary writes.
ssize_t copy_file_range(int from, off64_t *start, int to, off64_t *at, size_t len, unsigned flags) {
    errno = ENOSYS;
    return -1;
}

ssize_t sendfile64(int to, int from, off64_t *start, size_t len) {
    errno = ENOSYS;
    return -1;
}

int ftruncate64(int fd, off64_t len) {
    lock();
    int result = syscall(SYS_ftruncate, fd, len);
    if (result == 0 && is_tracked(fd)) note(TRUNCATE, inode(fd), len, "", 0);
    return unlock(result);
}

int fsync(int fd) {
    char absolute[PATH_MAX];
    if (!resolve(fd, "", absolute)) return syscall(SYS_fsync, fd);
    lock();
    note(SYNC_BEGIN, inode(fd), gettid(), "", 0);
    unlock(0);
    // An acknowledgement that is sent too early gets the time to overtake the sync.
    usleep(1000 + rand() % 4000);
    note(SYNC_END, inode(fd), gettid(), "", 0);
    return 0;
}

int fdatasync(int fd) { return fsync(fd); }

int mkdir(const char *path, mode_t mode) {
    char absolute[PATH_MAX];
    lock();
    int result = syscall(SYS_mkdirat, AT_FDCWD, path, mode);
    if (result == 0 && resolve(AT_FDCWD, path, absolute)) {
        note(NEW_FOLDER, inode_at(AT_FDCWD, path), 0, absolute, strlen(absolute));
    }
    return unlock(result);
}

int rename(const char *from, const char *to) {
    char both[2 * PATH_MAX];
    lock();
    int result = syscall(SYS_renameat2, AT_FDCWD, from, AT_FDCWD, to, 0);
    if (result == 0 && resolve(AT_FDCWD, from, both)) {
        strcat(both, "\n");
        resolve(AT_FDCWD, to, both + strlen(both));
        note(RENAME, 0, 0, both, strlen(both));
    }
    return unlock(result);
}

int unlinkat(int folder, const char *path, int flags) {
    char absolute[PATH_MAX];
    lock();
    int result = syscall(SYS_unlinkat, folder, path, flags);
    if (result == 0 && resolve(folder, path, absolute)) {
        note(UNLINK, 0, 0, absolute, strlen(absolute));
    }
    return unlock(result);
}

int unlink(const char *path) { return unlinkat(AT_FDCWD, path, 0); }

int rmdir(const char *path) { return unlinkat(AT_FDCWD, path, AT_REMOVEDIR); }

// Another thread must not be ended between a change and its event.
__attribute__((destructor)) static void finish_trace(void) { lock(); }
