// The program of every generated service and job.
//
//   app serve KEY RELEASE   An HTTP server on $LISTEN, or else on $PORT_HTTP. A datagram to that port gets KEY.
//   app once KEY RELEASE    Writes the row ran-KEY to its first peer, and exits.
//
//   /             KEY, RELEASE, $SECRET and the contents of the files in $SHOW
//   /via/N/PATH   The answer of the Nth HOST:PORT in $PEERS. The host HOST stands for $HOST.
//   /put/ROW      Appends a row to $DATA/rows, and answers once it is durable.
//   /rows         All rows, from $ROWS if the server only reads them
//   /verify       200 with the header "X-Token: sesame", and otherwise 401
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/socket.h>
#include <unistd.h>

static const char *key, *release;
static int rows = -1;

static const char *variable(const char *name) { return getenv(name) ?: ""; }

// The freeze of a snapshot interrupts a read from a socket.
static ssize_t receive(int from, char *buffer, size_t size) { return TEMP_FAILURE_RETRY(read(from, buffer, size)); }

static void copy(int from, FILE *to) {
  char buffer[4096];
  for (ssize_t count; (count = receive(from, buffer, sizeof buffer)) > 0;) fwrite(buffer, 1, count, to);
  close(from);
}

static void limit_waits(int connection) {
  struct timeval limit = {.tv_sec = 2};
  setsockopt(connection, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof limit);
  setsockopt(connection, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof limit);
}

// Returns the status of a peer's response, and writes its body to `out`.
static int fetch(int index, const char *path, FILE *out) {
  char host[128] = "", port[8] = "", *response = NULL;
  const char *peers = variable("PEERS");
  for (int used = 0; index-- >= 0; peers += used)
    if (sscanf(peers, " %127[^:]:%7s%n", host, port, &used) != 2) return 404;
  struct addrinfo *address, hints = {.ai_family = AF_INET, .ai_socktype = SOCK_STREAM};
  if (getaddrinfo(strcmp(host, "HOST") ? host : variable("HOST"), port, &hints, &address)) return 502;
  int status = 502, connection = socket(AF_INET, SOCK_STREAM, 0);
  limit_waits(connection);
  size_t length;
  FILE *buffer = open_memstream(&response, &length);
  if (connect(connection, address->ai_addr, address->ai_addrlen) == 0) {
    dprintf(connection, "GET %s HTTP/1.0\r\n\r\n", path);
    copy(connection, buffer);
  } else {
    close(connection);
  }
  fclose(buffer);
  freeaddrinfo(address);
  char *body = strstr(response, "\r\n\r\n");
  if (body && sscanf(response, "HTTP/%*s %d", &status) == 1) fputs(body + 4, out);
  free(response);
  return status;
}

// A full disk can cut a row short, so each starts a line of its own.
static int append(const char *row) { return dprintf(rows, "\n%s\n", row) > 0 && fsync(rows) == 0 ? 200 : 507; }

static int answer(const char *request, FILE *out) {
  char path[256] = "", file[256];
  int index, used = 0;
  if (!strstr(request, "\r\n\r\n") || sscanf(request, "GET %255s", path) != 1) return 400;
  if (sscanf(path, "/via/%d%n", &index, &used) == 1) return fetch(index, path + used, out);
  if (!strcmp(path, "/verify")) return strcasestr(request, "x-token: sesame") ? 200 : 401;
  if (!strncmp(path, "/put/", 5)) {
    fputs(key, out);
    return append(path + 5);
  }
  if (!strcmp(path, "/rows")) {
    snprintf(file, sizeof file, "%s/rows", getenv("ROWS") ?: variable("DATA"));
    copy(open(file, O_RDONLY), out);
    return 200;
  }
  fprintf(out, "%s %s %s", key, release, variable("SECRET"));
  for (const char *rest = variable("SHOW"); sscanf(rest, "%255s%n", file, &used) == 1; rest += used) {
    fputc(' ', out);
    copy(open(file, O_RDONLY), out);
  }
  return 200;
}

static void *serve(void *argument) {
  int connection = (long)argument;
  char request[4096] = "", *body = NULL;
  size_t length = 0;
  limit_waits(connection);
  for (ssize_t count = 1; count > 0 && !strstr(request, "\r\n\r\n"); length += count)
    count = receive(connection, request + length, sizeof request - 1 - length);
  FILE *out = open_memstream(&body, &length);
  int status = answer(request, out);
  fclose(out);
  dprintf(connection, "HTTP/1.1 %d -\r\nConnection: close\r\nContent-Length: %zu\r\n\r\n%s", status, length, body);
  free(body);
  close(connection);
  return NULL;
}

static void *answer_datagrams(void *address) {
  int own = socket(AF_INET, SOCK_DGRAM, 0);
  if (bind(own, address, sizeof(struct sockaddr_in))) return NULL;
  for (struct sockaddr_in client;;) {
    socklen_t size = sizeof client;
    if (recvfrom(own, NULL, 0, 0, (struct sockaddr *)&client, &size) >= 0) sendto(own, key, strlen(key), 0, (struct sockaddr *)&client, size);
  }
}

// The marker file makes the directory recognizable as a database's. A second server leaves evidence in the rows.
static void open_database(void) {
  char file[256];
  snprintf(file, sizeof file, "%s/PG_VERSION", variable("DATA"));
  close(open(file, O_CREAT | O_WRONLY, 0644));
  snprintf(file, sizeof file, "%s/rows", variable("DATA"));
  if ((rows = open(file, O_CREAT | O_WRONLY | O_APPEND, 0666)) < 0) exit(4);
  if (flock(rows, LOCK_EX | LOCK_NB)) dprintf(rows, "\nsecond-writer-%ld\n", time(NULL));
}

static int run_once(void) {
  char path[256];
  snprintf(path, sizeof path, "/put/ran-%s", key);
  for (int attempt = 0; attempt < 40; attempt++, usleep(250000))
    if (fetch(0, path, stdout) == 200) return 0;
  return 1;
}

static void stop(int number) { _exit(number != SIGTERM); }

int main(int count, char **arguments) {
  if (count < 4 || *variable("CRASH")) return 3;
  key = arguments[2], release = arguments[3];
  signal(SIGPIPE, SIG_IGN);
  setenv("RES_OPTIONS", "timeout:1 attempts:2", 1);
  if (!strcmp(arguments[1], "once")) return run_once();
  signal(SIGTERM, stop);
  if (*variable("DATA")) open_database();
  struct sockaddr_in address = {AF_INET, htons(atoi(getenv("LISTEN") ?: variable("PORT_HTTP"))), {0}, {0}};
  int listener = socket(AF_INET, SOCK_STREAM, 0), on = 1;
  setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
  if (bind(listener, (struct sockaddr *)&address, sizeof address) || listen(listener, 128)) return 5;
  pthread_t thread;
  pthread_create(&thread, NULL, answer_datagrams, &address);
  for (;;) {
    long connection = accept(listener, NULL, NULL);
    if (connection >= 0 && pthread_create(&thread, NULL, serve, (void *)connection) == 0) pthread_detach(thread);
  }
}
