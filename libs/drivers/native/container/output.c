/*
 * output RECORD PIPE LOG BYTES
 *
 * Writes the console log of an application container that has no terminal, until its first process, LXC_PID, has ended. As with LXC,
 * a LOG of BYTES becomes LOG.1. It goes on in the background, where it does not depend on the daemon. RECORD gets its process.
 *
 * A reader passes the output to a writer, its child, so that a stalled disk does not block the command. If one of the two is killed,
 * the other does both jobs: a pipe without a reader would end the command with SIGPIPE.
 *
 * The console gets a copy, for clients that are attached. LXC could not log that: it stops reading when the container ends.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "sidecar.h"

enum { RECORD = 2, PIPE, LOG, BYTES, ARGUMENTS };
enum { CHUNK_BYTES = 64 * 1024, QUEUE_BYTES = 1024 * 1024, STALL_MS = 2000 };

struct log {
	const char *path;
	off_t limit;
	int fd;
	/* The pipe to the writer, or -1. */
	int queue;
	bool is_stalled;
};

static bool open_log(struct log *log)
{
	if (log->fd < 0)
		log->fd = open(log->path, O_WRONLY | O_APPEND | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
	return log->fd >= 0;
}

static bool rotate(struct log *log)
{
	char older[PATH_MAX];

	snprintf(older, sizeof(older), "%s.1", log->path);
	close(log->fd);
	log->fd = -1;
	return rename(log->path, older) == 0 || errno == ENOENT;
}

/* What a full disk does not take is dropped, so that the command goes on. The daemon may empty the file at any time. */
static void append(struct log *log, const char *text, off_t size)
{
	struct stat file;

	while (size > 0 && open_log(log) && fstat(log->fd, &file) == 0) {
		off_t room = log->limit - file.st_size, part = size < room ? size : room;

		if (room <= 0 && rotate(log))
			continue;
		if (room <= 0 || write_all(log->fd, text, (size_t)part) < 0)
			return;
		text += part;
		size -= part;
	}
}

/* Drops the text if the queue has been full for STALL_MS. */
static void enqueue(struct log *log, const char *text, ssize_t size)
{
	while (size > 0 && log->queue >= 0) {
		log->is_stalled = poll(&(struct pollfd){ .fd = log->queue, .events = POLLOUT }, 1, log->is_stalled ? 0 : STALL_MS) == 0;
		if (log->is_stalled)
			return;
		ssize_t written = write(log->queue, text, (size_t)size);

		if (written >= 0) {
			text += written;
			size -= written;
		} else if (errno != EAGAIN) {
			close(log->queue);
			log->queue = -1;
		}
	}
	append(log, text, size);
}

/* Returns in the writer too, when the reader has ended or has nothing more. */
static void fork_writer(struct log *log)
{
	static char text[CHUNK_BYTES];
	int ends[2];
	pid_t writer = pipe2(ends, O_CLOEXEC) < 0 ? -1 : fork();

	if (writer < 0)
		return;
	close(ends[writer == 0 ? 1 : 0]);
	if (writer == 0) {
		for (ssize_t size; (size = read(ends[0], text, sizeof(text))) > 0;)
			append(log, text, size);
		return;
	}
	/* The writer will rotate this file. */
	close(log->fd);
	log->fd = -1;
	log->queue = ends[1];
	fcntl(log->queue, F_SETFL, O_NONBLOCK);
	fcntl(log->queue, F_SETPIPE_SZ, QUEUE_BYTES);
}

/* Returns the number of bytes. A console that is full misses them. */
static ssize_t copy(int source, struct log *log, int console)
{
	static char text[CHUNK_BYTES];
	ssize_t size = read(source, text, sizeof(text));

	if (size <= 0)
		return 0;
	enqueue(log, text, size);
	write_all(console, text, (size_t)size);
	return size;
}

/* The process is still that of LXC. */
static int open_console(pid_t pid)
{
	char path[64];

	snprintf(path, sizeof(path), "/proc/%d/fd/0", pid);
	int fd = open(path, O_WRONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);

	return isatty(fd) ? fd : -1;
}

int command_output(int argc, char **argv)
{
	struct task init;

	if (argc != ARGUMENTS || getenv("LXC_PID") == NULL) {
		complain("usage: output RECORD PIPE LOG BYTES");
		return 2;
	}
	pid_t pid = (pid_t)number_of(getenv("LXC_PID"), "LXC_PID");
	struct log log = { .path = argv[LOG], .limit = number_of(argv[BYTES], "size"), .fd = -1, .queue = -1 };
	int parent = go_to_background(), console = open_console(pid), null = open("/dev/null", O_RDWR | O_CLOEXEC);
	/* Also for writing, so that it does not end while the container has it closed. */
	int source = open(argv[PIPE], O_RDWR | O_NONBLOCK | O_NOFOLLOW | O_CLOEXEC);

	if (null < 0 || source < 0 || !open_log(&log) || task_open(&init, pid, task_start_time(pid)) < 0)
		fail("open the output of the container");
	task_record_self(argv[RECORD]);
	/* LXC reads these streams to their end. */
	for (int stream = 0; stream <= 2; stream++)
		dup2(null, stream);
	report_ready(parent);
	signal(SIGPIPE, SIG_IGN);
	/* At a shutdown of the host, the command still writes after all processes got this. */
	signal(SIGTERM, SIG_IGN);
	pid_t reader = getpid();

	fork_writer(&log);
	/* The reader was killed, and the writer goes on alone. */
	if (getpid() != reader && task_check(&init) == 0)
		task_record(argv[RECORD], getpid());
	struct pollfd waits[] = { { .fd = init.pidfd, .events = POLLIN }, { .fd = source, .events = POLLIN } };

	while (poll(waits, 2, -1) < 0 || waits[0].revents == 0)
		copy(source, &log, console);
	/* No more than the pipe holds: the container may have passed its end to a process that lives on. */
	for (ssize_t left = fcntl(source, F_GETPIPE_SZ), size; left > 0 && (size = copy(source, &log, console)) > 0;)
		left -= size;
	close(log.queue);
	wait(NULL);
	return 0;
}
