/* Uses ZooKeeper's C client. For each input line it checks its session, its ephemeral node and a watch that it set
 * before the line, and echoes the line. */
#define THREADED
#include <assert.h>
#include <stdatomic.h>
#include <stdio.h>
#include <unistd.h>
#include <zookeeper/zookeeper.h>

/* Repeats a call for up to 60 s while the connection is lost. */
#define MUST(call)                                                           \
    for (int code, tries = 0; (code = (call)) != ZOK; usleep(100000))        \
        assert((code == ZCONNECTIONLOSS || code == ZOPERATIONTIMEOUT) && ++tries < 600)

static atomic_int changes;

static void on_event(zhandle_t *client, int type, int state, const char *path, void *context) {
    assert(state != ZOO_EXPIRED_SESSION_STATE);
    changes += type == ZOO_CHANGED_EVENT;
}

int main(int count, char **arguments) {
    zoo_set_debug_level(ZOO_LOG_LEVEL_ERROR);
    zhandle_t *client = zookeeper_init(arguments[1], on_event, 30000, NULL, NULL, 0);
    struct Stat stat;
    char line[64];
    assert(client);
    MUST(zoo_add_auth(client, "digest", "c:secret", 8, NULL, NULL));
    MUST(zoo_create(client, "/c", "", 0, &ZOO_CREATOR_ALL_ACL, ZOO_EPHEMERAL, NULL, 0));
    MUST(zoo_exists(client, "/c", 1, &stat));
    while (fgets(line, sizeof line, stdin)) {
        changes = 0;
        MUST(zoo_set(client, "/c", "x", 1, -1));
        for (int tries = 0; changes == 0; usleep(100000))
            assert(++tries < 600);
        MUST(zoo_exists(client, "/c", 1, &stat));
        assert(stat.dataLength == 1 && stat.ephemeralOwner == zoo_client_id(client)->client_id);
        fputs(line, stdout);
        fflush(stdout);
    }
    return zookeeper_close(client);
}
