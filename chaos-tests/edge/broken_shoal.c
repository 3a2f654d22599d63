/* A release that prints its version, and crashes as a node. With -DHANG, it hangs instead. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

int main(int count, char **arguments) {
    if (count > 1 && strcmp(arguments[1], "version") == 0) {
        puts("{\"version\": \"" VERSION "\", \"max_level\": 65535}");
        return 0;
    }
#ifdef HANG
    pause();
#endif
    return 2;
}
