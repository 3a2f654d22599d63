/* A release that prints its version, and crashes as a node. With -DHANG, it hangs instead.
 * With -DTRIAL=PATH, that binary passes the trial for it. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

int main(int count, char **arguments) {
    if (count > 1 && strcmp(arguments[1], "version") == 0) {
        puts("{\"version\": \"" VERSION "\", \"max_level\": 65535}");
        return 0;
    }
#ifdef TRIAL
    return getenv("_SHOAL_TRIAL") ? execv(TRIAL, arguments) : 101;
#endif
#ifdef HANG
    pause();
#endif
    return 2;
}
