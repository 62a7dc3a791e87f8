/*
 * stamps LOG-DIR RECORD
 *
 * Called by LXC (lxc.hook.start-host). Stays until the container ends, and records when its console.log grows, because LXC writes no
 * times. Each file of that log gets "output/times-INODE", a list of `struct stamp` that output-times.ts reads. It never reads the output.
 * RECORD gets its process. The daemon starts it again if it ends early.
 */
#define _GNU_SOURCE
#include <endian.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/signalfd.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "sidecar.h"

enum {
	/* Bounds the work that a container causes. */
	PAUSE_MS = 5,
	/* For a kernel without dnotify. */
	POLL_MS = 100,
	/* The times take at most this much more than the output. */
	SLACK_BYTES = 4096,
};

/* The file had reached `size` at `time_ms`. Little-endian. */
struct stamp {
	uint64_t size, time_ms;
};

struct stamped_file {
	/* It stays open, so that no other file gets its inode. */
	int log, times;
	ino_t inode;
	off_t size;
	char times_path[64];
};

static void add_stamp(struct stamped_file *file)
{
	struct stat log, times;

	if (fstat(file->log, &log) < 0 || log.st_size == file->size)
		return;
	/* The daemon has cleared the log. */
	if (log.st_size < file->size && ftruncate(file->times, 0) < 0)
		return;
	if (fstat(file->times, &times) < 0 || times.st_size > log.st_size + SLACK_BYTES)
		return;
	struct stamp stamp = { htole64(log.st_size), htole64(log.st_mtim.tv_sec * 1000LL + log.st_mtim.tv_nsec / 1000000) };

	if (write(file->times, &stamp, sizeof(stamp)) == sizeof(stamp))
		file->size = log.st_size;
}

/* With O_TRUNC for a new log, which may have the inode of a deleted one. */
static struct stamped_file open_log(int flags)
{
	struct stamped_file file = { .log = open("console.log", O_PATH | O_NOFOLLOW), .times = -1 };
	struct stat log;

	if (fstat(file.log, &log) < 0)
		return file;
	file.inode = log.st_ino;
	snprintf(file.times_path, sizeof(file.times_path), "output/times-%llu", (unsigned long long)log.st_ino);
	file.times = open(file.times_path, O_WRONLY | O_CREAT | O_APPEND | O_NOFOLLOW | flags, 0600);
	return file;
}

/* The daemon deletes the times of the files that it has linked. */
static void close_log(const struct stamped_file *file)
{
	struct stat log;

	if (fstat(file->log, &log) == 0 && log.st_nlink == 0)
		unlink(file->times_path);
	close(file->log);
	close(file->times);
}

/* Returns -1 on failure. Not inotify: all of root's processes share a limit for that, and closing it would delay the stop. */
static int watch_directory(void)
{
	sigset_t changes;

	sigemptyset(&changes);
	sigaddset(&changes, SIGIO);
	sigprocmask(SIG_BLOCK, &changes, NULL);
	if (fcntl(open(".", O_RDONLY | O_DIRECTORY), F_NOTIFY, DN_MODIFY | DN_CREATE | DN_MULTISHOT) < 0)
		return -1;
	return signalfd(-1, &changes, 0);
}

static void follow(const struct task *init)
{
	int changes = watch_directory();
	struct pollfd waits[] = { { .fd = init->pidfd, .events = POLLIN }, { .fd = changes, .events = POLLIN } };
	struct stamped_file current = open_log(0), rotated = { .log = -1, .times = -1 };

	for (;;) {
		struct signalfd_siginfo change;
		struct stat named;

		if (stat("console.log", &named) == 0 && named.st_ino != current.inode) {
			close_log(&rotated);
			rotated = current;
			current = open_log(O_TRUNC);
		}
		add_stamp(&current);
		if (poll(waits, 1, PAUSE_MS) > 0)
			return;
		if (poll(waits, 2, changes < 0 ? POLL_MS : -1) > 0 && waits[1].revents != 0 && read(changes, &change, sizeof(change)) < 0)
			return;
	}
}

int command_stamps(int argc, char **argv)
{
	struct task init;

	if (argc < 4 || getenv("LXC_PID") == NULL) {
		complain("usage: stamps LOG-DIR RECORD");
		return 2;
	}
	pid_t pid = (pid_t)number_of(getenv("LXC_PID"), "LXC_PID");
	int parent = go_to_background();

	if (chdir(argv[2]) < 0 || task_open(&init, pid, task_start_time(pid)) < 0)
		fail("watch the output");
	task_record_self(argv[3]);
	report_ready(parent);
	/* LXC reads these streams to their end. */
	syscall(SYS_close_range, 0, 2, 0);
	follow(&init);
	return 0;
}
