/*
 * thaw RUN-DIR KEY DAEMON-PID [MONITOR]
 *
 * Resumes a guest if the daemon dies while it has paused it. A detached process prints "PID START-TIME" and waits, until the daemon
 * kills it after the pause. MONITOR is the QMP socket of a VM, in RUN-DIR/KEY.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "fence.h"

/* After that the next daemon may be in charge. */
#define PATIENCE_S 10

static bool read_until(FILE *monitor, const char *text)
{
	char line[4096];

	while (fgets(line, sizeof(line), monitor) != NULL) {
		if (strstr(line, text) != NULL)
			return true;
	}
	return false;
}

/* QEMU greets one client at a time. The fence stops it by a signal, which "cont" does not undo. */
static bool resume_vm(const struct guest *guest, const char *name)
{
	struct sockaddr_un address = { .sun_family = AF_UNIX };
	int fd = socket(AF_UNIX, SOCK_STREAM, 0);
	FILE *monitor;

	snprintf(address.sun_path, sizeof(address.sun_path), "%s", name);
	if (connect(fd, (struct sockaddr *)&address, sizeof(address)) < 0 || (monitor = fdopen(fd, "r")) == NULL)
		return false;
	if (!read_until(monitor, "\"QMP\"") || guest_has(guest->run_dir, guest->key, "moving"))
		return false;
	dprintf(fd, "{\"execute\":\"qmp_capabilities\"}\n{\"execute\":\"cont\",\"id\":\"thaw\"}\n");
	return read_until(monitor, "\"thaw\"");
}

/* Without the mark, the fence thaws it when the lease returns. */
static bool resume_container(const struct guest *guest)
{
	if (unlink("frozen") < 0 || guest_has(guest->run_dir, guest->key, "fenced"))
		return false;
	if (guest_has(guest->run_dir, guest->key, "leased") && lease_read(guest->run_dir).state == LEASE_EXPIRED)
		return false;
	return guest_set_frozen(guest, false);
}

int command_thaw(int argc, char **argv)
{
	struct guest guest;
	struct task daemon;

	if (argc < 5) {
		complain("usage: thaw RUN-DIR KEY DAEMON-PID [MONITOR]");
		return 2;
	}
	pid_t pid = (pid_t)number_of(argv[4], "process");
	int ready = go_to_background();

	if (task_open(&daemon, pid, task_start_time(pid)) < 0)
		fail("thaw: open the daemon");
	/* A guest that has ended needs no guard. */
	if (!guest_open(&guest, argv[2], argv[3]))
		return write_all(ready, "1", 1) < 0;
	dprintf(STDOUT_FILENO, "%d %llu\n", getpid(), task_start_time(getpid()));
	if (write_all(ready, "1", 1) < 0)
		return 1;
	for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++)
		close(fd);

	struct pollfd ends[] = { { guest.init.pidfd, POLLIN, 0 }, { daemon.pidfd, POLLIN, 0 } };

	while (poll(ends, 2, -1) < 0) {
		if (errno != EINTR)
			return 1;
	}
	if (ends[0].revents != 0)
		return 0;
	alarm(PATIENCE_S);
	if (chdir(guest.run_dir) < 0 || chdir(guest.key) < 0)
		return 1;
	return !(argc > 5 ? resume_vm(&guest, argv[5]) : resume_container(&guest));
}
