// A library that is preloaded into replicas under test. Its functions replace those of the C library, by which Linux
// programs use time, files and sockets, and add the faults that the environment names. So the replicas under test are
// the programs that users run.
#define _GNU_SOURCE
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static long ahead_s, socket_buffer, sync_ms, killed_at_sync, full_from_sync, syncs;
static char hanging[4096];
static const char *while_there, *full_while_there, *synced_lengths;

__attribute__((constructor)) static void read_environment(void) {
    const char *text;
    if ((text = getenv("MACHINE_AHEAD_S"))) ahead_s = atol(text);
    if ((text = getenv("MACHINE_SOCKET_BUFFER"))) socket_buffer = atol(text);
    if ((text = getenv("MACHINE_SYNC_MS"))) sync_ms = atol(text);
    if ((text = getenv("MACHINE_HANGING"))) snprintf(hanging, sizeof hanging, "*%s*", text);
    if ((text = getenv("MACHINE_KILLED_AT_SYNC"))) killed_at_sync = atol(text);
    if ((text = getenv("MACHINE_FULL_FROM_SYNC"))) full_from_sync = atol(text);
    synced_lengths = getenv("MACHINE_SYNCED_LENGTHS");
    while_there = getenv("MACHINE_WHILE_THERE");
    full_while_there = getenv("MACHINE_FULL_WHILE_THERE");
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    int failed = (int)syscall(SYS_clock_gettime, clock, now);
    if (!failed && clock == CLOCK_REALTIME) now->tv_sec += ahead_s;
    return failed;
}

int getsockopt(int socket, int level, int name, void *value, socklen_t *length) {
    int failed = (int)syscall(SYS_getsockopt, socket, level, name, value, length);
    if (!failed && socket_buffer && level == SOL_SOCKET && (name == SO_RCVBUF || name == SO_SNDBUF))
        *(int *)value = (int)socket_buffer;
    return failed;
}

// Waits while the disk of this path hangs.
static void ask_disk(const char *path) {
    while (*hanging && while_there && !fnmatch(hanging, path, 0) && !access(while_there, F_OK)) usleep(10000);
}

static void ask_disk_of(int file) {
    usleep(1000 * sync_ms);
    char link[64], path[4096];
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    ssize_t length = readlink(link, path, sizeof path - 1);
    path[length < 0 ? 0 : length] = 0;
    ask_disk(path);
}

// Some file systems look for room only when data are synced, and report a full disk then.
static int is_full(long sync) {
    if (full_from_sync && sync >= full_from_sync) return 1;
    return full_while_there && !access(full_while_there, F_OK);
}

// Notes how much of a file a power failure would leave: a line with its inode and its length.
static void note_synced(const struct stat *file) {
    int list = open(synced_lengths, O_WRONLY | O_APPEND | O_CREAT, 0600);
    dprintf(list, "%llu %llu\n", (unsigned long long)file->st_ino, (unsigned long long)file->st_size);
    close(list);
}

// How far RocksDB's compactions get before a command ends is chance. If their syncs counted, a number would name
// another sync in each run.
static int is_counted(void) {
    char thread[16] = "";
    prctl(PR_GET_NAME, thread);
    return strcmp(thread, "rocksdb:low") != 0;
}

static int sync_by(long call, int file) {
    ask_disk_of(file);
    long sync = __atomic_add_fetch(&syncs, is_counted(), __ATOMIC_SEQ_CST);
    if (killed_at_sync && sync == killed_at_sync) raise(SIGKILL);
    if (is_full(sync)) {
        errno = ENOSPC;
        return -1;
    }
    struct stat before;
    int is_noted = synced_lengths && !fstat(file, &before);
    int failed = (int)syscall(call, file);
    if (!failed && is_noted) note_synced(&before);
    return failed;
}

int fdatasync(int file) { return sync_by(SYS_fdatasync, file); }

int fsync(int file) { return sync_by(SYS_fsync, file); }

DIR *opendir(const char *path) {
    static DIR *(*next)(const char *);
    if (!next) next = (DIR * (*)(const char *)) dlsym(RTLD_NEXT, "opendir");
    ask_disk(path);
    return next(path);
}
