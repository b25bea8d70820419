/* Preloaded into a node. Each fault lasts while its file exists in FAULT_FOLDER. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { PATH_BYTES = 4096, STEP_US = 10000 };

static const char *fault_file(char path[PATH_BYTES], const char *name) {
    snprintf(path, PATH_BYTES, "%s/%s", getenv("FAULT_FOLDER"), name);
    return path;
}

static int is_on(const char *name) {
    char path[PATH_BYTES];
    return access(fault_file(path, name), F_OK) == 0;
}

static int is_journal(int descriptor) {
    char link[64];
    char target[PATH_BYTES] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", descriptor);
    return readlink(link, target, sizeof target - 1) > 0 && strstr(target, "/journal/") != NULL;
}

ssize_t write(int descriptor, const void *bytes, size_t count) {
    while (is_on("journal") && is_journal(descriptor)) {
        usleep(STEP_US);
    }
    return syscall(SYS_write, descriptor, bytes, count);
}

int epoll_wait(int descriptor, struct epoll_event *events, int count, int timeout) {
    char thread[17] = {0};
    prctl(PR_GET_NAME, thread);
    while (strcmp(thread, "worker-0") == 0 && is_on("worker")) {
        usleep(STEP_US);
    }
    return epoll_pwait(descriptor, events, count, timeout, NULL);
}

/* Answers for names that end in .test, so that no query leaves the machine. */
int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **result) {
    __typeof__(getaddrinfo) *real = dlsym(RTLD_NEXT, "getaddrinfo");
    if (name == NULL || strstr(name, ".test") == NULL) {
        return real(name, service, hints, result);
    }
    char path[PATH_BYTES];
    char address[64] = {0};
    FILE *file = fopen(fault_file(path, name), "r");
    if (file == NULL) {
        return EAI_NONAME;
    }
    int is_read = fscanf(file, "%63s", address) == 1;
    fclose(file);
    return is_read ? real(address, service, hints, result) : EAI_NONAME;
}
