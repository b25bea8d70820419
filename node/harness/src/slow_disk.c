/* Preloaded into a node. Delays each flush by the milliseconds in the file DELAY_FOLDER/<pid>, while that file exists. */
#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { STEP_MS = 10 };

static long delay_ms(void) {
    char path[4096];
    long ms = 0;
    snprintf(path, sizeof path, "%s/%d", getenv("DELAY_FOLDER"), (int)getpid());
    FILE *file = fopen(path, "r");
    if (file != NULL) {
        ms = fscanf(file, "%ld", &ms) == 1 ? ms : 0;
        fclose(file);
    }
    return ms;
}

static int delayed(long call, int descriptor) {
    for (long waited_ms = 0; waited_ms < delay_ms(); waited_ms += STEP_MS) {
        usleep(STEP_MS * 1000);
    }
    return (int)syscall(call, descriptor);
}

int fsync(int descriptor) { return delayed(SYS_fsync, descriptor); }

int fdatasync(int descriptor) { return delayed(SYS_fdatasync, descriptor); }
