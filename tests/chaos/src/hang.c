// A preloaded library that makes the stores of a daemon hang.
//
// The file `hang` in the daemon's working directory contains "CALLS PART". While it exists, these calls wait on each file
// whose path contains PART. CALLS has the letters r (reads), w (writes) and f (flushes).
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static void hang(char call, int fd) {
    int file = open("hang", O_RDONLY);
    if (file < 0) return;
    char order[256] = "", calls[4], part[256], link[32], path[4096] = "";
    ssize_t length = read(file, order, sizeof order - 1);
    close(file);
    if (length <= 0 || sscanf(order, "%3s %255s", calls, part) != 2 || !strchr(calls, call)) return;
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (readlink(link, path, sizeof path - 1) < 0 || !strstr(path, part)) return;
    while (access("hang", F_OK) == 0) usleep(50000);
}

int fsync(int fd) { hang('f', fd); return syscall(SYS_fsync, fd); }
int fdatasync(int fd) { hang('f', fd); return syscall(SYS_fdatasync, fd); }
ssize_t write(int fd, const void *from, size_t bytes) { hang('w', fd); return syscall(SYS_write, fd, from, bytes); }
ssize_t pread(int fd, void *to, size_t bytes, off_t at) { hang('r', fd); return syscall(SYS_pread64, fd, to, bytes, at); }
ssize_t pread64(int fd, void *to, size_t bytes, off_t at) { return pread(fd, to, bytes, at); }
