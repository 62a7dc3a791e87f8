/*
 * fence RUN-DIR
 *
 * Ends instances of a member that has not heard from its cluster for too long, before another member starts them. The
 * daemon cannot be trusted with it: it may be dead, stopped or busy while its instances go on. So this program runs
 * beside it and goes by files only:
 *
 *   RUN-DIR/lease       until when instances may run: nanoseconds of CLOCK_MONOTONIC, the boot they count from, and the
 *                       epoch, which is another one whenever others may have taken instances from here
 *   RUN-DIR/KEY/leased  this instance is one that others may start; in it is the epoch in which its start began
 *   RUN-DIR/KEY/init    its processes, see hook.c
 *   RUN-DIR/KEY/fenced  written here: it did not end by itself
 *
 * It also keeps the host's watchdog from firing, see watchdog.c.
 *
 * It goes on for as long as there is a lease, and writes its process number and start time to RUN-DIR/fence.
 */
#define _GNU_SOURCE
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "sidecar.h"

#define LOOK_EVERY_NS (50 * 1000000L)
/* CLOCK_BOOTTIME runs ahead of CLOCK_MONOTONIC by as long as the host was suspended. */
#define SUSPENDED_NS 500000000LL
#define EPOCH_SIZE 64
/* Well within ENDING_MS of terms.ts. */
#define MARK_PATIENCE_NS (500 * 1000000LL)
/* All memory of this process is locked. */
#define MARK_STACK_BYTES (256 * 1024)

/* LEASE_NONE: nothing was promised to others, so instances run for as long as they like. */
enum lease { LEASE_NONE, LEASE_HELD, LEASE_EXPIRED };

static long long now_ns(clockid_t clock)
{
	struct timespec now;

	clock_gettime(clock, &now);
	return now.tv_sec * 1000000000LL + now.tv_nsec;
}

/* Fills in `epoch`, which has room for EPOCH_SIZE bytes. */
static enum lease lease_read(const char *run_dir, long long *deadline, char *epoch)
{
	char path[4096], text[256], boot[64], current[64];

	snprintf(path, sizeof(path), "%s/lease", run_dir);
	if (read_file(path, text, sizeof(text)) < 0)
		return errno == ENOENT ? LEASE_NONE : LEASE_EXPIRED;
	if (read_file("/proc/sys/kernel/random/boot_id", current, sizeof(current)) < 0)
		return LEASE_EXPIRED;
	if (sscanf(text, "%lld %63s %63s", deadline, boot, epoch) != 3 || strncmp(boot, current, strlen(boot)) != 0)
		return LEASE_EXPIRED;
	return now_ns(CLOCK_MONOTONIC) < *deadline ? LEASE_HELD : LEASE_EXPIRED;
}

/* Reads the epoch as well. */
static bool is_leased(const char *run_dir, const char *key, char *epoch)
{
	char path[4096];

	snprintf(path, sizeof(path), "%s/%s/leased", run_dir, key);
	return read_file(path, epoch, EPOCH_SIZE) >= 0;
}

bool may_start(const char *run_dir, const char *key)
{
	char wanted[EPOCH_SIZE] = "", epoch[EPOCH_SIZE] = "";
	long long deadline;

	if (!is_leased(run_dir, key, wanted))
		return true;
	switch (lease_read(run_dir, &deadline, epoch)) {
	case LEASE_NONE:
		return true;
	case LEASE_HELD:
		return strcmp(wanted, epoch) == 0;
	default:
		return false;
	}
}

/*
 * cgroup v1 delivers even SIGKILL only to thawed processes. On cgroup v2, helpers in the container's group would stay frozen.
 * `groups` is the text of /proc/PID/cgroup, and is changed.
 */
static void thaw(pid_t pid, char *groups)
{
	char path[4096], *group, *payload;
	const char *thawed;
	int fd;

	if ((group = strstr(groups, ":freezer:")) != NULL) {
		group += strlen(":freezer:");
		group[strcspn(group, "\n")] = '\0';
		snprintf(path, sizeof(path), "/sys/fs/cgroup/freezer%s/freezer.state", group);
		thawed = "THAWED";
	} else if ((group = strstr(groups, "0::/")) != NULL && (payload = strstr(group, "/lxc.payload.")) != NULL) {
		/* The first process may be in a group below that of the container. */
		payload[1 + strcspn(payload + 1, "/\n")] = '\0';
		snprintf(path, sizeof(path), "/sys/fs/cgroup%s/cgroup.freeze", group + strlen("0::"));
		thawed = "0";
	} else {
		return;
	}
	fd = open(path, O_WRONLY | O_CLOEXEC);
	if (fd < 0)
		return;
	if (write_all(fd, thawed, strlen(thawed)) < 0)
		complain("fence: thaw %d: %s", pid, strerror(errno));
	close(fd);
}

/* Returns the process ID of the instance's first process, or -1 if that does not run. */
static int open_init(const char *run_dir, const char *key, struct task *init)
{
	char path[4096], record[128];
	unsigned long long start;
	int pid;

	snprintf(path, sizeof(path), "%s/%s/init", run_dir, key);
	if (read_file(path, record, sizeof(record)) < 0 || sscanf(record, "%d %llu", &pid, &start) != 2)
		return -1;
	return task_open(init, pid, start) < 0 ? -1 : pid;
}

/* The instances that get the file `fenced`. While `is_writing` is set, only the writing thread uses the other fields. */
static struct {
	const char *run_dir;
	char (*keys)[NAME_MAX + 1];
	size_t count;
	atomic_bool is_writing;
} marks;

static void write_mark(const char *run_dir, const char *key)
{
	char path[4096];
	int fd;

	snprintf(path, sizeof(path), "%s/%s/fenced", run_dir, key);
	fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC | O_NOFOLLOW, 0600);
	if (fd < 0)
		return;
	complain("fence: ends %s", key);
	close(fd);
}

static void *write_marks(void *unused)
{
	for (size_t i = 0; i < marks.count; i++)
		write_mark(marks.run_dir, marks.keys[i]);
	marks.count = 0;
	marks.is_writing = false;
	return unused;
}

static void queue_mark(const char *run_dir, const char *key)
{
	struct task init;
	void *grown;

	if (open_init(run_dir, key, &init) < 0)
		return;
	close(init.pidfd);
	grown = realloc(marks.keys, (marks.count + 1) * sizeof(*marks.keys));
	if (grown == NULL)
		return;
	marks.run_dir = run_dir;
	marks.keys = grown;
	snprintf(marks.keys[marks.count++], sizeof(*marks.keys), "%s", key);
}

/* In a thread, because a stalled disk below RUN-DIR must not delay the kill. Returns false if there is no thread. */
static bool write_marks_in_time(void)
{
	const struct timespec pause = { .tv_nsec = 1000000L };
	long long deadline = now_ns(CLOCK_MONOTONIC) + MARK_PATIENCE_NS;
	pthread_attr_t attributes;
	pthread_t thread;
	bool is_started;

	pthread_attr_init(&attributes);
	pthread_attr_setstacksize(&attributes, MARK_STACK_BYTES);
	pthread_attr_setdetachstate(&attributes, PTHREAD_CREATE_DETACHED);
	marks.is_writing = true;
	is_started = pthread_create(&thread, &attributes, write_marks, NULL) == 0;
	pthread_attr_destroy(&attributes);
	while (is_started && marks.is_writing && now_ns(CLOCK_MONOTONIC) < deadline)
		nanosleep(&pause, NULL);
	return is_started;
}

/* The kernel ends all processes of a container with its first. */
static void end_instance(const char *run_dir, const char *key)
{
	char path[4096], groups[8192];
	struct task init;
	int pid = open_init(run_dir, key, &init);

	if (pid < 0)
		return;
	/* Before the kill, after which the process may be gone. */
	snprintf(path, sizeof(path), "/proc/%d/cgroup", pid);
	if (read_file(path, groups, sizeof(groups)) < 0)
		groups[0] = '\0';
	if (syscall(SYS_pidfd_send_signal, init.pidfd, SIGKILL, NULL, 0) < 0 && errno != ESRCH)
		complain("fence: kill %d: %s", pid, strerror(errno));
	thaw(pid, groups);
	close(init.pidfd);
}

static void for_each_leased(const char *run_dir, void (*visit)(const char *run_dir, const char *key))
{
	DIR *dir = opendir(run_dir);
	struct dirent *entry;
	char epoch[EPOCH_SIZE];

	if (dir == NULL)
		return;
	while ((entry = readdir(dir)) != NULL) {
		if (entry->d_name[0] != '.' && is_leased(run_dir, entry->d_name, epoch))
			visit(run_dir, entry->d_name);
	}
	closedir(dir);
}

static void end_all(const char *run_dir)
{
	bool lacks_thread = false;

	if (!marks.is_writing) {
		for_each_leased(run_dir, queue_mark);
		lacks_thread = marks.count > 0 && !write_marks_in_time();
	}
	for_each_leased(run_dir, end_instance);
	if (lacks_thread)
		write_marks(NULL);
}

/* One fence runs per directory. Returns false if it is already running. */
static bool take_place(const char *run_dir)
{
	char path[4096];
	int fd;

	snprintf(path, sizeof(path), "%s/fence", run_dir);
	fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
	if (fd < 0)
		fail("fence: %s", path);
	if (flock(fd, LOCK_EX | LOCK_NB) < 0)
		return false;
	if (ftruncate(fd, 0) < 0 || dprintf(fd, "%d %llu\n", getpid(), task_start_time(getpid())) < 0)
		fail("fence: %s", path);
	return true;
}

/* The fence must be on time on an overloaded host. It still runs if it lacks the privileges for that. */
static void insist(void)
{
	const struct sched_param priority = { .sched_priority = 1 };
	int fd = open("/proc/self/oom_score_adj", O_WRONLY | O_CLOEXEC);

	if (fd >= 0) {
		if (write_all(fd, "-1000", strlen("-1000")) < 0)
			complain("fence: may be ended when memory is short");
		close(fd);
	}
	mlockall(MCL_CURRENT | MCL_FUTURE);
	sched_setscheduler(0, SCHED_RR, &priority);
}

static volatile sig_atomic_t is_terminated;

static void terminate(int number)
{
	is_terminated = number;
}

int command_fence(int argc, char **argv)
{
	const struct timespec pause = { .tv_nsec = LOOK_EVERY_NS };
	long long ahead = now_ns(CLOCK_BOOTTIME) - now_ns(CLOCK_MONOTONIC), deadline = 0, void_deadline = -1;

	char epoch[EPOCH_SIZE];

	if (argc != 3) {
		complain("usage: fence RUN-DIR");
		return 2;
	}
	if (!take_place(argv[2]))
		return 0;
	insist();
	signal(SIGTERM, terminate);
	for (;;) {
		enum lease lease = lease_read(argv[2], &deadline, epoch);
		long long ahead_now = now_ns(CLOCK_BOOTTIME) - now_ns(CLOCK_MONOTONIC);

		/* The host shuts down without its daemon. A reset must not cut that short, and without one nothing may run on. */
		if (is_terminated && watchdog_is_armed())
			end_all(argv[2]);
		if (is_terminated)
			lease = LEASE_NONE;
		watchdog_serve(argv[2], lease != LEASE_NONE);
		if (lease == LEASE_NONE)
			return 0;
		/* Others did not sleep: what was promised before is over. */
		if (ahead_now - ahead > SUSPENDED_NS) {
			void_deadline = deadline;
			ahead = ahead_now;
		}
		if (lease == LEASE_EXPIRED || deadline == void_deadline)
			end_all(argv[2]);
		nanosleep(&pause, NULL);
	}
}
