/*
 * revive STAND-IN START-TIME STATUS-PIPE CONSOLE STAGE COUNT SOURCE... CRIU ARGUMENT...
 *
 * Runs CRIU's restore, and stays as the parent of the restored first process. When that or the stand-in ends, the other ends too.
 *
 * CRIU runs in the stand-in's network namespace, which has the container's NICs and nothing of the host. In a mount namespace of its own
 * it finds each SOURCE as STAGE/0 and so on, without the mounts below it. CONSOLE is "-", or becomes its descriptor 3.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/mount.h>
#include <net/if.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/resource.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "sidecar.h"

enum { STAND_IN = 2, START_TIME, STATUS_PIPE, CONSOLE, STAGE, COUNT, SOURCES };
enum { CONSOLE_FD = 3, PIPE_WAIT_S = 30 };

static void show(int tree, const char *stage, int index)
{
	char path[PATH_MAX];
	struct stat source;

	snprintf(path, sizeof(path), "%s/%d", stage, index);
	if (fstat(tree, &source) < 0 || (S_ISDIR(source.st_mode) ? mkdir(path, 0755) : mknod(path, S_IFREG | 0644, 0)) < 0 ||
	    syscall(SYS_move_mount, tree, "", AT_FDCWD, path, MOVE_MOUNT_F_EMPTY_PATH) < 0)
		fail("mount %s", path);
	close(tree);
}

/* The stage may cover the sources, so they are taken first. */
static void stage_sources(const char *stage, char **sources, int count)
{
	int *trees = calloc((size_t)count, sizeof(*trees));

	if (trees == NULL || unshare(CLONE_NEWNS) < 0 || syscall(SYS_mount, NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) < 0)
		fail("create a mount namespace");
	for (int i = 0; i < count; i++) {
		if ((trees[i] = (int)syscall(SYS_open_tree, AT_FDCWD, sources[i], OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | AT_NO_AUTOMOUNT)) < 0)
			fail("open %s", sources[i]);
	}
	if (syscall(SYS_mount, "stage", stage, "tmpfs", 0, "mode=711") < 0)
		fail("mount %s", stage);
	for (int i = 0; i < count; i++)
		show(trees[i], stage, i);
}

/* CRIU tests the kernel with a connection to itself. In a container without a NIC, LXC leaves the interface down. */
static void raise_loopback(void)
{
	struct ifreq request = { .ifr_name = "lo", .ifr_flags = IFF_UP };
	int sock = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);

	if (sock < 0 || ioctl(sock, SIOCSIFFLAGS, &request) < 0)
		fail("bring up the loopback interface");
	close(sock);
}

/* CRIU sets the limits inside the user namespace, where it can only lower them, and ignores a failure. */
static void raise_limits(pid_t stand_in)
{
	for (int resource = 0; resource < RLIM_NLIMITS; resource++) {
		struct rlimit own, given;

		if (getrlimit(resource, &own) < 0 || prlimit(stand_in, resource, NULL, &given) < 0)
			fail("read the kernel limits");
		if (given.rlim_max > own.rlim_max && setrlimit(resource, &(struct rlimit){ own.rlim_cur, given.rlim_max }) < 0)
			fail("raise the kernel limits");
	}
}

/* The restored processes inherit the keyring and the core scheduling group. */
static void __attribute__((noreturn)) run_criu(const struct task *stand_in, char **argv, int count)
{
	sigset_t none;

	stage_sources(argv[STAGE], argv + SOURCES, count);
	if (setns(stand_in->pidfd, CLONE_NEWNET) < 0)
		fail("join the network of the stand-in");
	raise_loopback();
	raise_limits(stand_in->pid);
	if (leave_session_keyring() < 0)
		fail("Cannot %s", KEYRING_STEP);
	if (core_group_create(0) < 0)
		fail("create a core scheduling group");
	if (strcmp(argv[CONSOLE], "-") != 0) {
		int console = open(argv[CONSOLE], O_RDWR | O_NOCTTY | O_CLOEXEC);

		if (console < 0 || dup2(console, CONSOLE_FD) < 0 || fcntl(CONSOLE_FD, F_SETFD, 0) < 0)
			fail("open the console");
	}
	sigemptyset(&none);
	sigprocmask(SIG_SETMASK, &none, NULL);
	execv(argv[SOURCES + count], argv + SOURCES + count);
	fail("Cannot run %s", argv[SOURCES + count]);
}

static void kill_children(void)
{
	char children[256];

	if (read_file("/proc/thread-self/children", children, sizeof(children)) <= 0)
		return;
	for (char *child = strtok(children, " "); child != NULL; child = strtok(NULL, " "))
		kill(atoi(child), SIGKILL);
}

/* Returns the status of the restored first process, or SIGKILL if there was none. */
static int await_guest(pid_t criu, const struct task *stand_in, int signals)
{
	struct pollfd waits[] = { { .fd = signals, .events = POLLIN }, { .fd = stand_in->pidfd, .events = POLLIN } };
	struct signalfd_siginfo signal;
	int status, guest = SIGKILL;

	for (pid_t ended; (ended = waitpid(-1, &status, WNOHANG | __WALL)) >= 0;) {
		if (ended == criu && status != 0)
			kill_children();
		if (ended > 0 && ended != criu)
			guest = status;
		if (ended > 0 || poll(waits, 2, -1) <= 0)
			continue;
		if (waits[0].revents != 0 && read(signals, &signal, sizeof(signal)) < 0)
			fail("read signals");
		if (waits[1].revents != 0) {
			waits[1].fd = -1;
			kill_children();
		}
	}
	return guest;
}

int command_revive(int argc, char **argv)
{
	struct task stand_in;
	sigset_t all;
	int count = argc > SOURCES ? (int)number_of(argv[COUNT], "count") : 0;

	errno = 0;
	if (count < 1 || argc <= SOURCES + count)
		fail("usage: revive STAND-IN START-TIME STATUS-PIPE CONSOLE STAGE COUNT SOURCE... CRIU ARGUMENT...");
	if (task_open(&stand_in, (pid_t)number_of(argv[STAND_IN], "process"), (unsigned long long)number_of(argv[START_TIME], "time")) < 0)
		fail("find the stand-in");
	alarm(PIPE_WAIT_S);
	int pipe = open(argv[STATUS_PIPE], O_WRONLY | O_NOFOLLOW | O_CLOEXEC);

	alarm(0);
	/* At a shutdown of the host, the guest still needs its time after all processes got SIGTERM. */
	sigfillset(&all);
	sigprocmask(SIG_SETMASK, &all, NULL);
	int signals = signalfd(-1, &all, SFD_CLOEXEC);
	pid_t criu = pipe < 0 || signals < 0 ? -1 : fork();

	if (criu < 0)
		fail("start CRIU");
	if (criu == 0)
		run_criu(&stand_in, argv, count);
	int status = await_guest(criu, &stand_in, signals);

	/* A first process cannot kill itself. */
	if (WIFSIGNALED(status) && WTERMSIG(status) == SIGKILL)
		syscall(SYS_pidfd_send_signal, stand_in.pidfd, SIGKILL, NULL, 0);
	else
		write_all(pipe, &status, sizeof(status));
	return 0;
}
