/*
 * exec PID START-TIME UID GID PERSONALITY CWD FILTER-CACHE TERMINAL STDOUT STDERR
 *      CGROUPS cgroup... LIMITS limit... VARIABLES variable... command...
 *
 * Runs a command inside a container, as confined as the container was at its start. FILTER-CACHE is in its run directory.
 * TERMINAL is COLUMNSxROWS or "-": with a terminal,
 * one of the container's own is used, without, the command gets three pipes; their data goes through our standard streams.
 * STDOUT and STDERR are "-", or files of the host that a command without a terminal appends to; it then has no input.
 * With INCUS_RECORD_* in our environment, it does so through record.c.
 * INCUS_DETACHED names a directory: we then go on in the background, as detach.c describes.
 * STDOUT may also be "socket:PID:DESCRIPTOR:INODE", a websocket of the daemon to which we write the output as frames.
 * INCUS_GROUPS in our environment lists the supplementary groups, with commas.
 * With INCUS_NEEDS_CWD, a missing CWD is an error.
 * A limit is "nofile=SOFT:HARD", numbers or "unlimited".
 * A variable is "NAME=VALUE", or the name of a variable of our own environment that holds this text and so keeps it from "ps".
 *
 * Descriptor 3 is a socket to the daemon: we say "p PID" when the command runs or "e REASON" when it cannot, it says
 * "w COLUMNS ROWS", "s SIGNAL" and "k" (kill its process group).
 * We end with the command, whatever it leaves running, and our exit status is the
 * command's: 127 not found, 126 not executable, 128+N ended by signal N.
 *
 * About the websocket the daemon says "h" (hold after this frame; we answer "h"), "g" (go on) and "x" (let go of it now). When we
 * let go we say "r", or "b" in the middle of a frame. Further output then goes through our standard output.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <libgen.h>
#include <linux/filter.h>
#include <linux/limits.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/personality.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "sidecar.h"

#define CONTROL_FD 3

struct order {
	struct task task;
	int namespaces;
	uid_t uid;
	gid_t gid;
	unsigned long personality;
	const char *cwd;
	const char *run_dir;
	bool terminal;
	int columns, rows;
	/* NULL without files. */
	const char *files[2];
	/* To the recorder, or -1. */
	int pipes[2];
	/* NULL without a websocket. */
	const char *handover;
	/* The directory of a detached command, or NULL. */
	const char *detached;
	char **cgroups, **limits, **variables, **command;
	struct confinement confinement;
};

/* A list "COUNT item..." at argv[*at]; moves on behind it. Ends with NULL because the count's place is overwritten. */
static char **list_at(int argc, char **argv, int *at)
{
	long long count;
	char **list;

	if (*at >= argc)
		fail("too few arguments");
	count = number_of(argv[*at], "count");
	if (count < 0 || count > argc - *at - 1)
		fail("too few arguments");
	list = calloc((size_t)count + 1, sizeof(*list));
	if (list == NULL)
		fail("memory");
	memcpy(list, argv + *at + 1, (size_t)count * sizeof(*list));
	*at += (int)count + 1;
	return list;
}

static void parse(struct order *order, int argc, char **argv)
{
	int at = 12;

	errno = 0;
	if (argc < 15)
		fail("too few arguments");
	if (task_open(&order->task, (pid_t)number_of(argv[2], "pid"), strtoull(argv[3], NULL, 10)) < 0)
		fail("instance is not running");
	order->uid = (uid_t)number_of(argv[4], "user");
	order->gid = (gid_t)number_of(argv[5], "group");
	order->personality = (unsigned long)number_of(argv[6], "personality");
	order->cwd = argv[7];
	order->run_dir = dirname(strdup(argv[8]));
	order->terminal = sscanf(argv[9], "%dx%d", &order->columns, &order->rows) == 2;
	for (int i = 0; i < 2; i++)
		order->files[i] = strcmp(argv[10 + i], "-") == 0 ? NULL : argv[10 + i];
	if (strncmp(argv[10], "socket:", 7) == 0) {
		order->handover = argv[10] + 7;
		order->files[0] = NULL;
	}
	order->cgroups = list_at(argc, argv, &at);
	order->limits = list_at(argc, argv, &at);
	order->variables = list_at(argc, argv, &at);
	order->command = argv + at;
	errno = 0;
	for (char **variable = order->variables; *variable != NULL; variable++) {
		if (strchr(*variable, '=') == NULL && (*variable = getenv(*variable)) == NULL)
			fail("missing variable");
	}
	if (at >= argc)
		fail("no command");
}

/* --- the process that becomes the command --- */

static int report_socket;

static void __attribute__((noreturn)) refuse(const char *what)
{
	char text[256];
	int length = snprintf(text, sizeof(text), "e%s: %s", what, strerror(errno));

	send(report_socket, text, (size_t)length, MSG_NOSIGNAL);
	_exit(1);
}

static rlim_t limit_of(const char *text, char **end)
{
	if (strncmp(text, "unlimited", 9) == 0) {
		*end = (char *)text + 9;
		return RLIM_INFINITY;
	}
	return strtoull(text, end, 10);
}

/* While still root of the host: the container's root may only lower them. */
static void set_limit(const char *text)
{
	static const struct {
		const char *name;
		int resource;
	} known[] = {
		{ "as", RLIMIT_AS },		 { "core", RLIMIT_CORE },     { "cpu", RLIMIT_CPU },	   { "data", RLIMIT_DATA },
		{ "fsize", RLIMIT_FSIZE },	 { "locks", RLIMIT_LOCKS },   { "memlock", RLIMIT_MEMLOCK }, { "msgqueue", RLIMIT_MSGQUEUE },
		{ "nice", RLIMIT_NICE },	 { "nofile", RLIMIT_NOFILE }, { "nproc", RLIMIT_NPROC },   { "rss", RLIMIT_RSS },
		{ "rtprio", RLIMIT_RTPRIO },	 { "rttime", RLIMIT_RTTIME }, { "sigpending", RLIMIT_SIGPENDING },
		{ "stack", RLIMIT_STACK },
	};
	const char *value = strchr(text, '=');
	struct rlimit limit;
	char *end;

	errno = EINVAL;
	if (value == NULL)
		refuse(text);
	limit.rlim_cur = limit.rlim_max = limit_of(value + 1, &end);
	if (*end == ':')
		limit.rlim_max = limit_of(end + 1, &end);
	for (size_t i = 0; i < sizeof(known) / sizeof(known[0]) && *end == '\0'; i++) {
		if (strncmp(text, known[i].name, (size_t)(value - text)) != 0 || known[i].name[value - text] != '\0')
			continue;
		if (setrlimit(known[i].resource, &limit) == 0)
			return;
		break;
	}
	refuse("set limit");
}

static void take_terminal(const struct order *order)
{
	int slave, master = terminal_open("/dev/pts", &slave);

	if (master < 0)
		refuse("open terminal");
	terminal_resize(master, order->columns, order->rows);
	/* Best effort: root may use it anyway, and some maps lack the user. */
	if (fchown(slave, order->uid, (gid_t)-1) < 0 && order->uid == 0)
		refuse("own terminal");
	if (send_descriptor(report_socket, master) < 0)
		refuse("hand over terminal");
	close(master);
	if (ioctl(slave, TIOCSCTTY, 0) < 0 || dup2(slave, 0) < 0 || dup2(slave, 1) < 0 || dup2(slave, 2) < 0)
		refuse("take terminal");
	if (slave > 2)
		close(slave);
}

/* Not our own streams: those are sockets, which nobody can open as /dev/stdout. */
static void take_pipes(const struct order *order)
{
	for (int i = 0; i < 3; i++) {
		int pair[2], inner = i == 0 ? 0 : 1;

		if (pipe2(pair, O_CLOEXEC) < 0)
			refuse("make pipe");
		/* Best effort: some maps lack the user. */
		if (fchown(pair[inner], order->uid, order->gid) < 0 && order->uid == 0)
			refuse("own pipe");
		if (send_descriptor(report_socket, pair[1 - inner]) < 0)
			refuse("hand over pipe");
		close(pair[1 - inner]);
		if (dup2(pair[inner], i) < 0)
			refuse("take pipe");
		close(pair[inner]);
	}
}

/* While still on the host. */
static void take_files(const struct order *order)
{
	const char *paths[] = { "/dev/null", order->files[0], order->files[1] };

	for (int i = 0; i < 3; i++) {
		int flags = i == 0 ? O_RDONLY : O_WRONLY | O_CREAT | O_APPEND;
		int fd = i > 0 && order->pipes[0] >= 0 ? order->pipes[i - 1] : open(paths[i], flags | O_CLOEXEC | O_NOFOLLOW | O_NOCTTY, 0600);

		if (fd < 0 || dup2(fd, i) < 0)
			refuse(paths[i]);
		close(fd);
	}
}

static void join_groups(void)
{
	static gid_t groups[NGROUPS_MAX];
	char *list = getenv("INCUS_GROUPS");
	size_t count = 0;

	if (list == NULL)
		return;
	for (char *group = strtok(list, ","); group != NULL && count < NGROUPS_MAX; group = strtok(NULL, ","))
		groups[count++] = (gid_t)strtoul(group, NULL, 10);
	if (setgroups(count, groups) < 0)
		refuse("join groups");
}

static void become_user(const struct order *order)
{
	const char *failed = confinement_seccomp(&order->confinement);

	if (failed != NULL)
		refuse(failed);
	if (order->uid == 0 && order->gid == 0)
		return;
	if (setresgid(order->gid, order->gid, order->gid) < 0)
		refuse("change group");
	if (setresuid(order->uid, order->uid, order->uid) < 0)
		refuse("change user");
}

static void reset_signals(void)
{
	sigset_t none;

	sigemptyset(&none);
	sigprocmask(SIG_SETMASK, &none, NULL);
	for (int number = 1; number < NSIG; number++)
		signal(number, SIG_DFL);
}

static void __attribute__((noreturn)) run_inside(struct order *order)
{
	bool has_files = order->files[0] != NULL && order->files[1] != NULL;
	bool needs_cwd = getenv("INCUS_NEEDS_CWD") != NULL;
	const char *failed;

	/* Until the command runs, we end with the sidecar: a frozen group could hold us here for ever. */
	prctl(PR_SET_PDEATHSIG, SIGKILL);
	if (confinement_open_label(&order->confinement) < 0)
		refuse("open security label");
	if (leave_session_keyring() < 0)
		refuse(KEYRING_STEP);
	if (core_group_join((order->namespaces & CLONE_NEWPID) != 0 ? 1 : order->task.pid) < 0)
		refuse("join core scheduling group");
	for (char **group = order->cgroups; *group != NULL; group++) {
		if (cgroup_join(*group, 0) < 0)
			refuse("join cgroup");
	}
	for (char **limit = order->limits; *limit != NULL; limit++)
		set_limit(*limit);
	if (has_files)
		take_files(order);
	if (setns(order->task.pidfd, order->namespaces & ~CLONE_NEWPID) < 0)
		refuse("join namespaces");
	setsid();
	if (setgroups(0, NULL) < 0 || setresgid(0, 0, 0) < 0 || setresuid(0, 0, 0) < 0)
		refuse("become root of the instance");
	/* A change of credentials resets this flag to the host's default. */
	if (prctl(PR_SET_DUMPABLE, 0) < 0)
		refuse("hide memory from the instance");
	join_groups();
	if (order->terminal)
		take_terminal(order);
	else if (!has_files)
		take_pipes(order);
	failed = confinement_apply(&order->confinement);
	if (failed != NULL)
		refuse(failed);
	if (order->personality != 0 && personality(order->personality) < 0)
		refuse("change personality");
	umask(022);
	environ = order->variables;
	/* As LXC does: a missing directory is no reason not to run. */
	if (chdir(order->cwd) < 0 && (needs_cwd || chdir("/") < 0))
		refuse("change directory");
	become_user(order);
	reset_signals();
	/* Without its supervisor, a detached command could be neither signalled nor awaited. */
	prctl(PR_SET_PDEATHSIG, order->detached == NULL ? 0 : SIGKILL);
	execvp(order->command[0], order->command);
	_exit(errno == ENOENT ? 127 : 126);
}

/* --- the process that stays outside --- */

/* Follows the child until it has become the command. Returns how many descriptors it handed over. */
static int await_start(int socket, int control, int handed[3])
{
	int count_handed = 0;

	for (;;) {
		char text[256];
		struct iovec part = { .iov_base = text, .iov_len = sizeof(text) - 1 };
		union {
			char space[CMSG_SPACE(sizeof(int))];
			struct cmsghdr align;
		} space;
		struct msghdr message = {
			.msg_iov = &part, .msg_iovlen = 1, .msg_control = space.space, .msg_controllen = sizeof(space.space)
		};
		ssize_t count = recvmsg(socket, &message, MSG_CMSG_CLOEXEC);

		if (count < 0 && errno == EINTR)
			continue;
		if (count <= 0)
			return count_handed;
		text[count] = '\0';
		if (text[0] == 'e') {
			text[0] = ' ';
			dprintf(control, "e%s\n", text);
			exit(1);
		}
		if (CMSG_FIRSTHDR(&message) != NULL && count_handed < 3)
			memcpy(&handed[count_handed++], CMSG_DATA(CMSG_FIRSTHDR(&message)), sizeof(int));
	}
}

static int exit_status(pid_t child)
{
	int status;

	while (waitpid(child, &status, 0) < 0) {
		if (errno != EINTR)
			return 255;
	}
	return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
}

int command_exec(int argc, char **argv)
{
	struct order order = { .pipes = { -1, -1 }, .detached = getenv("INCUS_DETACHED") };
	struct detached detached = { -1, -1 };
	int sockets[2], handed[3] = { -1, -1, -1 }, count, pidfd, recorder = -1;
	struct streams streams;
	pid_t child;

	parse(&order, argc, argv);
	order.namespaces = task_namespaces(order.task.pid);
	if (order.namespaces < 0 || (order.namespaces & CLONE_NEWNS) == 0)
		fail("instance is not running");
	if (confinement_load(&order.confinement, &order.task, order.run_dir) < 0)
		fail("read confinement of the instance");
	if (!order.confinement.has_users)
		become_memory_copy(argv);
	/* Nothing of the daemon's may leak into the container. */
	if (syscall(SYS_close_range, CONTROL_FD, ~0U, 4 /* CLOSE_RANGE_CLOEXEC */) < 0 || prctl(PR_SET_DUMPABLE, 0) < 0)
		fail("hide descriptors and memory from the instance");
	signal(SIGPIPE, SIG_IGN);
	if (order.detached != NULL)
		detach_from_daemon();
	if (order.files[0] != NULL && order.files[1] != NULL)
		recorder = recorder_start(order.files, order.cgroups, order.pipes);
	if (confinement_prepare(&order.confinement, &order.task, order.run_dir) < 0)
		fail("read the system call filter of the instance");
	if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, sockets) < 0)
		fail("socket pair");
	if (order.detached != NULL)
		detached_open(&detached, order.detached);
	/* Holds for children only, so that this process goes on seeing the host's numbers. */
	if ((order.namespaces & CLONE_NEWPID) != 0 && setns(order.task.pidfd, CLONE_NEWPID) < 0)
		fail("join process namespace");
	child = fork();
	if (child < 0)
		fail("fork");
	if (child == 0) {
		close(sockets[0]);
		close(CONTROL_FD);
		close(detached.signals);
		close(detached.exit);
		report_socket = sockets[1];
		run_inside(&order);
	}
	close(sockets[1]);
	for (int i = 0; i < 2 && recorder >= 0; i++)
		close(order.pipes[i]);
	pidfd = (int)syscall(SYS_pidfd_open, child, 0);
	if (pidfd < 0)
		fail("watch command");
	count = await_start(sockets[0], CONTROL_FD, handed);
	close(sockets[0]);
	if (order.terminal && count == 0) {
		dprintf(CONTROL_FD, "e command ended before it had a terminal\n");
		return 1;
	}
	dprintf(CONTROL_FD, "p %d\n", child);
	if (order.detached != NULL) {
		detached_supervise(&detached, pidfd, child);
		/* First, because the container cannot end before its processes are reaped. */
		int status = exit_status(child);

		recorder_flush(recorder);
		return detached_finish(&detached, status);
	}
	streams = (struct streams){ .input = handed[0], .output = order.terminal ? handed[0] : handed[1], .errors = handed[2] };
	streams.handover = order.handover;
	/* Without the daemon, the command still belongs to the container; losing its streams tells it what happened. */
	if (!pump(&streams, order.terminal ? handed[0] : -1, CONTROL_FD, pidfd, child))
		return 1;
	if (recorder >= 0)
		recorder_flush(recorder);
	return exit_status(child);
}
