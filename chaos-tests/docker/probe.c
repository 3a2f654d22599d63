// The only program of the generated images. It connects to the suite (probes.py) and makes system calls on request.
// A request is a line of words. An answer ends with the byte 0x1e, and is the name of the error if the call failed.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/signalfd.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/wait.h>
#include <unistd.h>

static FILE *out;

// Each call has no effect, or arguments that the kernel rejects.
#define CALL(name, ...) {#name, SYS_##name, {__VA_ARGS__}}
static const struct { const char *name; long number, argument[5]; } calls[] = {
    CALL(add_key, 0), CALL(bpf, -1), CALL(chroot, 0), CALL(clone, CLONE_NEWUSER | CLONE_FS), CALL(clone3, 0),
    CALL(finit_module, -1), CALL(fsopen, 0), CALL(getrandom, 0), CALL(io_uring_setup, 0), CALL(keyctl, -1),
    CALL(memfd_create, 0), CALL(mount, 0), CALL(open_by_handle_at, -1), CALL(perf_event_open, 0, 0, 0, 0, -1),
    CALL(personality, 0xffffffff), CALL(pidfd_open, -1), CALL(pivot_root, 0), CALL(ptrace, -1, -1),
    CALL(sethostname, 0, -1), CALL(setns, -1), CALL(statx, -1), CALL(umount2, 0), CALL(unshare, 0),
    CALL(userfaultfd, -1),
};

static int refused_calls(void) {
    for (size_t i = 0; i < sizeof calls / sizeof *calls; i++) {
        const long *a = calls[i].argument;
        int refused = syscall(calls[i].number, a[0], a[1], a[2], a[3], a[4]) < 0 && (errno == EPERM || errno == ENOSYS);
        fprintf(out, "%s=%s\n", calls[i].name, refused ? "refused" : "allowed");
    }
    return 0;
}

static int read_file(const char *path) {
    char buffer[4096];
    int file = open(path, O_RDONLY), count;
    if (file < 0) return -1;
    while ((count = read(file, buffer, sizeof buffer)) > 0) fwrite(buffer, 1, count, out);
    close(file);
    return count;
}

static int append(const char *path, const char *word) {
    int file = open(path, O_WRONLY | O_APPEND | (*word ? O_CREAT : 0), 0666);
    if (file < 0) return -1;
    int count = *word ? dprintf(file, "%s;", word) : 0;
    close(file);
    return count;
}

static int list(const char *path) {
    DIR *directory = opendir(path);
    if (!directory) return -1;
    for (struct dirent *entry; (entry = readdir(directory));) fprintf(out, "%s\n", entry->d_name);
    return closedir(directory);
}

enum use { RESOLVE, LISTEN, CONNECT };

static int use_name(enum use use, const char *name, const char *port) {
    struct addrinfo hints = {.ai_family = AF_INET, .ai_socktype = SOCK_STREAM}, *found;
    if (getaddrinfo(name, port, &hints, &found)) return errno = ENOENT, -1;
    struct sockaddr_in address = *(struct sockaddr_in *)found->ai_addr;
    freeaddrinfo(found);
    if (use == RESOLVE) return fputs(inet_ntoa(address.sin_addr), out);
    int s = socket(AF_INET, SOCK_STREAM, 0);
    setsockopt(s, SOL_SOCKET, SO_REUSEPORT, &(int){1}, sizeof(int));
    setsockopt(s, SOL_SOCKET, SO_SNDTIMEO, &(struct timeval){.tv_sec = 2}, sizeof(struct timeval));
    if (use == LISTEN ? !bind(s, &address, sizeof address) && !listen(s, 1000) : !connect(s, &address, sizeof address))
        return s;
    close(s);
    return -1;
}

static int closed(int file) { return file < 0 ? file : close(file); }

// Prints the signal that ends a child which fills 256 MiB.
static int exhaust_memory(void) {
    int status, child = fork();
    if (!child) {
        volatile char *memory = malloc(256 << 20);
        for (int i = 0; i < 256 << 20; i += 4096) memory[i] = 1;
        _exit(0);
    }
    return waitpid(child, &status, 0) < 0 ? -1 : fprintf(out, "%d", WTERMSIG(status));
}

static int answer(const char *verb, const char *a, const char *b) {
    struct stat s;
    struct statvfs v;
    char text[4096] = "";
#define ON(name) if (!strcmp(verb, name))
    ON("read") return read_file(a);
    ON("append") return append(a, b);
    ON("list") return list(a);
    ON("remove") return unlink(a);
    ON("open") return closed(open(a, O_RDONLY));
    ON("link") return readlink(a, text, sizeof text - 1) < 0 ? -1 : fputs(text, out);
    ON("stat") return stat(a, &s) ? -1 : fprintf(out, "%d:%d %o", s.st_uid, s.st_gid, s.st_mode);
    ON("flags") return statvfs(a, &v) ? -1 : fprintf(out, "%lu", v.f_flag);
    ON("size") return statvfs(a, &v) ? -1 : fprintf(out, "%lu", v.f_blocks * v.f_frsize);
    // No driver has this number, so opening the node gives ENXIO unless a rule forbids it.
    ON("mknod") return mknod(a, S_IFCHR | 0600, makedev(60, 0));
    ON("tty") return fprintf(out, "%d%d%d", isatty(0), isatty(1), isatty(2));
    ON("resolve") return use_name(RESOLVE, a, NULL);
    ON("listen") return use_name(LISTEN, a, b);
    ON("connect") return closed(use_name(CONNECT, a, b));
    ON("calls") return refused_calls();
    ON("exhaust") return exhaust_memory();
    ON("exit") exit(atoi(a));
    return errno = EINVAL, -1;
}

int main(int count, char **arguments) {
    sigset_t signals;
    sigfillset(&signals);
    sigdelset(&signals, SIGCHLD);
    sigdelset(&signals, SIGWINCH);
    sigprocmask(SIG_BLOCK, &signals, NULL);
    int suite;
    while ((suite = use_name(CONNECT, SUITE_ADDRESS, SUITE_PORT)) < 0) sleep(1);
    setsockopt(suite, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    FILE *in = fdopen(suite, "r");
    out = fdopen(suite, "w");
    fprintf(out, "%s %s\x1e", getenv("PROBE"), count > 1 ? arguments[1] : "");
    struct pollfd events[] = {{suite, POLLIN, 0}, {signalfd(-1, &signals, 0), POLLIN, 0}};
    while (!fflush(out) && poll(events, 2, -1)) {
        struct signalfd_siginfo signal;
        if (events[1].revents && read(events[1].fd, &signal, sizeof signal) > 0)
            fprintf(out, "\x1fSIG%s\x1e", sigabbrev_np(signal.ssi_signo));
        // An empty line ends a batch of requests.
        while (events[0].revents) {
            char line[256], verb[256], a[256] = "", b[256] = "";
            if (!fgets(line, sizeof line, in)) return 1;
            if (sscanf(line, "%s %s %s", verb, a, b) < 1) break;
            if (answer(verb, a, b) < 0) fputs(strerrorname_np(errno), out);
            fputc(0x1e, out);
        }
    }
    return 1;
}
