/*
 * intercept RUN-DIR LOG INIT-PID START-TIME MONITOR-PID START-TIME cgroup...
 *
 * Starts the supervisor that answers the intercepted system calls of one container, and returns when it runs. It ends with the
 * container's init, not with the daemon, and it lives in the container's cgroups, so that the container pays for its calls.
 *
 * It takes the seccomp listener of init from LXC's monitor. Commands of `exec` send theirs to RUN-DIR/intercept.socket.
 * RUN-DIR/intercept.policy says what is allowed, and RUN-DIR/intercept.pid gets "PID START-TIME".
 *
 * The supervisor never touches a guest's memory or files, which can block for ever. It starts a worker for each call.
 */
#define _GNU_SOURCE
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "intercept.h"

/* Further calls wait in the kernel. */
#define WORKERS_MAX 32
/* A worker whose caller has not waited for this long is killed. */
#define ABANDONED_MS 2000
#define LOG_LINES_MAX 100

/* A thread has one worker at most. If a signal makes it repeat its call, that waits in `next`. An unused notice has no listener. */
static struct slot {
	uint32_t thread;
	pid_t worker;
	struct notice current, next;
	long long awaited_at;
} slots[WORKERS_MAX];
/* One for each slot, shared with the workers. */
static struct undelivered *undelivered;
static struct container container;
static int listeners;

static void log_failure(const char *what, int number)
{
	static int lines;

	if (lines == LOG_LINES_MAX)
		return;
	lines++;
	complain("%s: %d", what, number);
}

static void drop(struct notice *notice)
{
	if (notice->listener >= 0)
		close(notice->listener);
	notice->listener = -1;
}

/* Without a worker the caller keeps its own rights. See call_serve about the exceptions. */
static void answer_without_worker(const struct notice *notice)
{
	enum call_kind kind = request_kind(&notice->data.data);

	notice_answer(notice, kind == CALL_BPF_ATTACH || kind == CALL_PRIVILEGE ? -ENOMEM : LEAVE_TO_KERNEL);
}

static void start_worker(struct slot *slot)
{
	slot->current = slot->next;
	slot->next.listener = -1;
	slot->awaited_at = monotonic_ms();
	slot->worker = fork();
	if (slot->worker < 0) {
		log_failure("could not start a worker, errno", errno);
		answer_without_worker(&slot->current);
		drop(&slot->current);
		slot->worker = 0;
		return;
	}
	/* Both sides set the process group, so that it exists whichever runs first. */
	setpgid(slot->worker, 0);
	if (slot->worker == 0) {
		call_serve(&container, &slot->current, &undelivered[slot - slots]);
		_exit(0);
	}
}

static void reap_workers(void)
{
	int status;

	for (pid_t ended; (ended = waitpid(-1, &status, WNOHANG)) > 0;) {
		for (struct slot *slot = slots; slot < slots + WORKERS_MAX; slot++) {
			if (slot->worker != ended)
				continue;
			if (status != 0 && notice_answer(&slot->current, -EIO))
				log_failure("a worker ended without an answer, wait status", status);
			drop(&slot->current);
			slot->worker = 0;
			if (slot->next.listener >= 0)
				start_worker(slot);
		}
	}
}

/* Returns how many workers run. */
static int kill_abandoned_workers(void)
{
	long long now = monotonic_ms();
	int count = 0;

	for (struct slot *slot = slots; slot < slots + WORKERS_MAX; slot++) {
		if (slot->worker == 0)
			continue;
		count++;
		if (notice_is_pending(&slot->current) || notice_is_pending(&slot->next))
			slot->awaited_at = now;
		else if (now - slot->awaited_at > ABANDONED_MS)
			kill(-slot->worker, SIGKILL);
	}
	return count;
}

/* The thread's own slot, or else the free one whose undelivered result is oldest. One must be free. */
static struct slot *slot_for(uint32_t thread)
{
	int chosen = -1;

	for (int i = 0; i < WORKERS_MAX; i++) {
		if (slots[i].thread == thread)
			return &slots[i];
		if (slots[i].worker == 0 && (chosen < 0 || undelivered[i].expires_at < undelivered[chosen].expires_at))
			chosen = i;
	}
	slots[chosen].thread = thread;
	undelivered[chosen].expires_at = 0;
	return &slots[chosen];
}

static void receive_call(int listener)
{
	struct notice notice = { .listener = listener };
	struct slot *slot;
	int received, copy;

	/* The call may be gone since the poll. The alarm ends a wait for the next one. */
	alarm(1);
	received = ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &notice.data);
	alarm(0);
	if (received < 0)
		return;
	if (request_kind(&notice.data.data) == CALL_OTHER || (copy = fcntl(listener, F_DUPFD_CLOEXEC, 0)) < 0) {
		answer_without_worker(&notice);
		return;
	}
	slot = slot_for(notice.data.pid);
	drop(&slot->next);
	slot->next = (struct notice){ copy, notice.data };
	if (slot->worker == 0)
		start_worker(slot);
}

static void serve_one_listener(void)
{
	struct epoll_event event;

	if (epoll_wait(listeners, &event, 1, 0) != 1)
		return;
	if ((event.events & EPOLLHUP) == 0) {
		receive_call(event.data.fd);
		return;
	}
	/* The last process with this filter has ended. */
	epoll_ctl(listeners, EPOLL_CTL_DEL, event.data.fd, NULL);
	close(event.data.fd);
}

static void add_listener(int listener)
{
	struct epoll_event event = { .events = EPOLLIN, .data.fd = listener };

	if (listener >= 0 && epoll_ctl(listeners, EPOLL_CTL_ADD, listener, &event) == 0)
		return;
	log_failure("could not add a listener, errno", errno);
	close(listener);
}

static void ignore(int number)
{
	(void)number;
}

static void supervise(int registrations)
{
	struct signalfd_siginfo ignored;
	sigset_t children;
	int signals;

	sigemptyset(&children);
	sigaddset(&children, SIGCHLD);
	sigprocmask(SIG_SETMASK, &children, NULL);
	signal(SIGCHLD, SIG_DFL);
	signal(SIGPIPE, SIG_DFL);
	sigaction(SIGALRM, &(struct sigaction){ .sa_handler = ignore }, NULL);
	signals = signalfd(-1, &children, SFD_CLOEXEC);
	if (signals < 0)
		fail("watch workers");
	for (int i = 0; i < WORKERS_MAX; i++)
		slots[i].current.listener = slots[i].next.listener = -1;
	for (;;) {
		int running = kill_abandoned_workers();
		struct pollfd watched[] = {
			{ container.init.pidfd, POLLIN, 0 }, { signals, POLLIN, 0 }, { registrations, POLLIN, 0 },
			{ running < WORKERS_MAX ? listeners : -1, POLLIN, 0 },
		};

		if (poll(watched, COUNT_OF(watched), running > 0 ? ABANDONED_MS / 2 : -1) < 0 && errno != EINTR)
			fail("poll");
		if (watched[0].revents != 0)
			break;
		if (watched[1].revents != 0 && read(signals, &ignored, sizeof(ignored)) > 0)
			reap_workers();
		if (watched[2].revents != 0)
			add_listener(receive_descriptor(registrations));
		if (watched[3].revents != 0)
			serve_one_listener();
	}
	for (int i = 0; i < WORKERS_MAX; i++) {
		if (slots[i].worker != 0)
			kill(-slots[i].worker, SIGKILL);
	}
	while (wait(NULL) > 0)
		continue;
}

/* Without a proxy in its configuration, the monitor holds the listener and never reads it. Calls wait while no supervisor runs. */
static int take_listener(const struct task *monitor)
{
	char path[64];
	DIR *descriptors;

	snprintf(path, sizeof(path), "/proc/%d/fd", monitor->pid);
	descriptors = opendir(path);
	if (descriptors == NULL)
		fail("open %s", path);
	for (struct dirent *entry; (entry = readdir(descriptors)) != NULL;) {
		char link[64] = "";
		int listener;

		if (readlinkat(dirfd(descriptors), entry->d_name, link, sizeof(link) - 1) < 0 || strcmp(link, "anon_inode:seccomp notify") != 0)
			continue;
		listener = (int)syscall(SYS_pidfd_getfd, monitor->pidfd, atoi(entry->d_name), 0);
		if (listener < 0)
			fail("take the seccomp listener from LXC");
		closedir(descriptors);
		return listener;
	}
	errno = 0;
	fail("LXC has no seccomp listener. Remove the lxc.seccomp keys from raw.lxc");
}

static int open_socket(void)
{
	int run_dir = open(container.run_dir, O_PATH | O_DIRECTORY | O_CLOEXEC), sock = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	struct sockaddr_un address = supervisor_address(run_dir);

	unlink(address.sun_path);
	if (run_dir < 0 || sock < 0 || bind(sock, (struct sockaddr *)&address, sizeof(address)) < 0)
		fail("create the socket in %s", container.run_dir);
	close(run_dir);
	return sock;
}

static void open_container(char **argv)
{
	struct task monitor;

	container = (struct container){ .run_dir = argv[2], .started_at = strtoull(argv[5], NULL, 10), .cgroups = argv + 8 };
	/* Opened first: the check of the start time then covers it. */
	container.user_namespace = task_user_namespace((pid_t)number_of(argv[4], "pid"));
	if (container.user_namespace < 0 || task_open(&container.init, (pid_t)number_of(argv[4], "pid"), container.started_at) < 0 ||
	    task_open(&monitor, (pid_t)number_of(argv[6], "pid"), strtoull(argv[7], NULL, 10)) < 0)
		fail("instance is not running");
	add_listener(take_listener(&monitor));
	close(monitor.pidfd);
}

/* Done from outside, because a frozen cgroup stops the process that enters it. */
static void place_and_record(pid_t supervisor)
{
	char path[PATH_MAX];

	for (char **group = container.cgroups; *group != NULL; group++) {
		if (cgroup_join(*group, supervisor) < 0)
			fail("join cgroup %s", *group);
	}
	snprintf(path, sizeof(path), "%s/intercept.pid", container.run_dir);
	if (!task_record(path, supervisor))
		fail("write %s", path);
}

int command_intercept(int argc, char **argv)
{
	int registrations, log, null, ready[2];
	struct rlimit files;
	pid_t supervisor;
	char byte;

	if (argc < 8) {
		complain("usage: intercept RUN-DIR LOG INIT-PID START-TIME MONITOR-PID START-TIME cgroup...");
		return 2;
	}
	syscall(SYS_close_range, 3, ~0U, 0);
	prctl(PR_SET_DUMPABLE, 0);
	if (getrlimit(RLIMIT_NOFILE, &files) == 0)
		setrlimit(RLIMIT_NOFILE, &(struct rlimit){ files.rlim_max, files.rlim_max });
	listeners = epoll_create1(EPOLL_CLOEXEC);
	undelivered = mmap(NULL, WORKERS_MAX * sizeof(*undelivered), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	null = open("/dev/null", O_RDWR | O_CLOEXEC);
	log = open(argv[3], O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0640);
	if (listeners < 0 || undelivered == MAP_FAILED || null < 0 || log < 0 || chdir("/") < 0)
		fail("prepare the supervisor");
	open_container(argv);
	registrations = open_socket();
	if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ready) < 0 || (supervisor = fork()) < 0)
		fail("start the supervisor");
	close(ready[supervisor == 0 ? 0 : 1]);
	if (supervisor > 0) {
		if (read(ready[0], &byte, 1) != 1)
			fail("start the supervisor");
		place_and_record(supervisor);
		return write(ready[0], "", 1) == 1 ? 0 : 1;
	}
	/* The daemon waits until our streams are closed, so that happens before a cgroup can freeze us. */
	if (setsid() < 0 || dup2(null, 0) < 0 || dup2(null, 1) < 0 || dup2(log, 2) < 0 || write(ready[1], "", 1) != 1 || read(ready[1], &byte, 1) != 1)
		return 1;
	close(ready[1]);
	supervise(registrations);
	return 0;
}
