/*
 * hook RUN-DIR KEY start|stop|drain
 *
 * Called by LXC. "start" (lxc.hook.start-host) records which processes the instance consists of, so that a daemon can
 * find it again without asking anyone, and how it is confined. It also gives init a core scheduling group.
 * "stop" (lxc.hook.post-stop) tells the daemon how the instance ended; where none
 * listens it ends at once. After a reboot it fails on purpose, which keeps LXC from starting the instance by itself:
 * the daemon starts it again with its current configuration, and LXC 5 would do so without the root's id map.
 * "drain" (lxc.hook.stop) waits until the supervisor of intercepted calls and output.c have ended, so that LXC can remove the cgroups.
 * Before that it copies the counters of memory kills, which go with the cgroups.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <linux/openat2.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/fsuid.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/un.h>
#include <unistd.h>

#include "sidecar.h"

/* A daemon that does not answer in this many seconds is treated as absent. */
#define ANSWER_WAIT_S 10
/* These helpers end with init, usually within a millisecond. */
#define DRAIN_WAIT_MS 2000

/*
 * Programs made for LXD look for the socket of the guest API in /dev/lxd. The directory is one the container's root owns,
 * so the link is made with its ids; nothing of the container runs yet that could be in the way.
 */
static void link_former_name(pid_t init)
{
	struct open_how how = { .flags = O_PATH | O_DIRECTORY | O_CLOEXEC, .resolve = RESOLVE_IN_ROOT | RESOLVE_NO_MAGICLINKS };
	char path[64];
	struct stat owner;
	int root, dev = -1;

	snprintf(path, sizeof(path), "/proc/%d/root", init);
	root = open(path, O_PATH | O_DIRECTORY | O_CLOEXEC);
	if (root >= 0)
		dev = (int)syscall(SYS_openat2, root, "dev", &how, sizeof(how));
	if (dev < 0 || fstat(dev, &owner) < 0)
		return;
	setfsgid(owner.st_gid);
	setfsuid(owner.st_uid);
	if (symlinkat("incus", dev, "lxd") < 0 && errno != EEXIST)
		complain("hook: link /dev/lxd: %s", strerror(errno));
	setfsuid(0);
	setfsgid(0);
}

static int record_start(const char *run_dir, const char *key)
{
	char path[4096], temporary[4200];
	unsigned long long parent;
	struct task task;
	const char *written = getenv("LXC_PID");
	pid_t init, monitor;
	int fd;

	/* Between the daemon's look at the lease and now anything may have passed. */
	if (!may_start(run_dir, key)) {
		complain("hook: this member has lost its cluster");
		return 1;
	}
	errno = 0;
	if (written == NULL)
		fail("LXC_PID is not set");
	init = (pid_t)number_of(written, "LXC_PID");
	if (task_status_number(init, "PPid:", 10, &parent) < 0)
		fail("find monitor");
	monitor = (pid_t)parent;
	snprintf(path, sizeof(path), "%s/%s", run_dir, key);
	if (task_open(&task, init, task_start_time(init)) < 0 || confinement_record(&task, path) < 0)
		fail("record confinement");
	if (core_group_create(init) < 0)
		fail("create a core scheduling group");
	snprintf(path, sizeof(path), "%s/%s/init", run_dir, key);
	snprintf(temporary, sizeof(temporary), "%s.new", path);
	fd = open(temporary, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, 0600);
	if (fd < 0)
		fail("record start");
	if (dprintf(fd, "%d %llu %d %llu\n", init, task_start_time(init), monitor, task_start_time(monitor)) < 0)
		fail("record start");
	close(fd);
	if (rename(temporary, path) < 0)
		fail("record start");
	/* A member that fences itself looks for the record only once, after it has changed the epoch. */
	if (!may_start(run_dir, key)) {
		complain("hook: this member was fenced during the start");
		return 1;
	}
	link_former_name(init);
	return 0;
}

/* Best effort: a daemon that is not there, or does not answer, finds out by the end of the monitor. */
static void announce_stop(const char *run_dir, const char *key, const char *target)
{
	struct sockaddr_un address = { .sun_family = AF_UNIX, .sun_path = "lxc-hooks.socket" };
	struct timeval limit = { .tv_sec = ANSWER_WAIT_S };
	char answer[16];
	int sock = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);

	/* A relative name: the path of a socket may not be longer than 107 bytes, that of a directory may. */
	if (sock < 0 || chdir(run_dir) < 0)
		return;
	setsockopt(sock, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof(limit));
	setsockopt(sock, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof(limit));
	if (connect(sock, (struct sockaddr *)&address, sizeof(address)) < 0)
		return;
	/* The answer is awaited so that the daemon knows before the monitor ends. */
	if (dprintf(sock, "%s %s\n", target, key) > 0 && read(sock, answer, sizeof(answer)) < 0)
		complain("hook: no answer");
}

static void await_helper(const char *run_dir, const char *key, const char *name)
{
	char path[4096], record[64];
	unsigned long long start_time;
	struct task helper;
	pid_t pid;

	snprintf(path, sizeof(path), "%s/%s/%s.pid", run_dir, key, name);
	if (read_file(path, record, sizeof(record)) > 0 && sscanf(record, "%d %llu", &pid, &start_time) == 2 &&
	    task_open(&helper, pid, start_time) == 0)
		poll(&(struct pollfd){ .fd = helper.pidfd, .events = POLLIN }, 1, DRAIN_WAIT_MS);
}

/* The first process of a restored container is no child of LXC. It outlives its stand-in if revive.c was killed. */
static void end_guest(const char *run_dir, const char *key)
{
	char path[4096], record[128];
	unsigned long long start_time;
	struct task init;
	pid_t pid;

	snprintf(path, sizeof(path), "%s/%s/init", run_dir, key);
	if (read_file(path, record, sizeof(record)) <= 0 || sscanf(record, "%d %llu", &pid, &start_time) != 2 ||
	    task_open(&init, pid, start_time) < 0)
		return;
	syscall(SYS_pidfd_send_signal, init.pidfd, SIGKILL, NULL, 0);
	poll(&(struct pollfd){ .fd = init.pidfd, .events = POLLIN }, 1, DRAIN_WAIT_MS);
}

/* Best effort: without the copy, the daemon reports the end without naming the memory. */
static void keep_memory_events(const char *run_dir, const char *key)
{
	char path[4096], source[4000], events[1024], local[1024];
	int fd;

	snprintf(path, sizeof(path), "%s/%s/memory-events.source", run_dir, key);
	if (read_file(path, source, sizeof(source)) <= 0 || read_file(source, events, sizeof(events)) <= 0)
		return;
	snprintf(path, sizeof(path), "%s.local", source);
	if (read_file(path, local, sizeof(local)) <= 0)
		local[0] = '\0';
	snprintf(path, sizeof(path), "%s/%s/memory-events", run_dir, key);
	fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, 0600);
	if (fd < 0 || dprintf(fd, "%s\nlocal\n%s", events, local) < 0)
		complain("hook: write %s: %s", path, strerror(errno));
	if (fd >= 0)
		close(fd);
}

int command_hook(int argc, char **argv)
{
	const char *target = getenv("LXC_TARGET");

	/* LXC appends words of its own for some hook versions: more arguments are fine. */
	if (argc < 5) {
		complain("usage: hook RUN-DIR KEY start|stop|drain");
		return 2;
	}
	if (strcmp(argv[4], "start") == 0)
		return record_start(argv[2], argv[3]);
	if (strcmp(argv[4], "drain") == 0) {
		end_guest(argv[2], argv[3]);
		keep_memory_events(argv[2], argv[3]);
		await_helper(argv[2], argv[3], "intercept");
		await_helper(argv[2], argv[3], "output");
		return 0;
	}
	if (target == NULL)
		target = "stop";
	announce_stop(argv[2], argv[3], target);
	return strcmp(target, "reboot") == 0 ? 1 : 0;
}
