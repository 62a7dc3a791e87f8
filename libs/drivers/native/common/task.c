#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <linux/nsfs.h>
#include <linux/sched.h>
#include <poll.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "sidecar.h"

unsigned long long task_start_time(pid_t pid)
{
	char path[64], stat[2048];
	unsigned long long start = 0;
	const char *rest;

	snprintf(path, sizeof(path), "/proc/%d/stat", pid);
	if (read_whole_file(path, stat, sizeof(stat)) < 0)
		return 0;
	/* The name in field 2 may hold anything, parentheses included: count from the last one. */
	rest = strrchr(stat, ')');
	if (rest == NULL)
		return 0;
	rest += 2;
	for (int field = 3; field < 22; field++) {
		rest = strchr(rest, ' ');
		if (rest == NULL)
			return 0;
		rest++;
	}
	sscanf(rest, "%llu", &start);
	return start;
}

bool task_record(const char *path, pid_t pid)
{
	int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
	bool is_written = fd >= 0 && dprintf(fd, "%d %llu\n", pid, task_start_time(pid)) > 0;

	if (fd >= 0)
		close(fd);
	return is_written;
}

void task_record_self(const char *path)
{
	if (!task_record(path, getpid()))
		fail("write %s", path);
}

int go_to_background(void)
{
	int ends[2];
	char done;

	syscall(SYS_close_range, 3, ~0U, 0);
	pid_t child = pipe2(ends, O_CLOEXEC) < 0 ? -1 : fork();

	if (child < 0)
		fail("fork");
	close(ends[child == 0 ? 0 : 1]);
	if (child == 0) {
		setsid();
		return ends[1];
	}
	if (read(ends[0], &done, 1) == 1)
		exit(0);
	waitpid(child, NULL, 0);
	exit(1);
}

void report_ready(int ready)
{
	if (write_all(ready, "", 1) < 0)
		exit(1);
	close(ready);
}

int task_open(struct task *task, pid_t pid, unsigned long long start_time)
{
	task->pid = pid;
	task->start_time = start_time;
	task->pidfd = (int)syscall(SYS_pidfd_open, pid, 0);
	if (task->pidfd < 0)
		return -1;
	/* Asked after the descriptor is held: from here on the number cannot change its owner unnoticed. */
	if (task_start_time(pid) != start_time) {
		close(task->pidfd);
		errno = ESRCH;
		return -1;
	}
	return 0;
}

int task_check(const struct task *task)
{
	int ended = poll(&(struct pollfd){ .fd = task->pidfd, .events = POLLIN }, 1, 0);

	if (ended > 0)
		errno = ESRCH;
	return ended == 0 ? 0 : -1;
}

/* The file has no length limit: the process chooses how many groups it lists. */
int task_status_number(pid_t pid, const char *key, int base, unsigned long long *value)
{
	char path[64], *line = NULL, *end;
	size_t room = 0, length = strlen(key);
	int cause = ENODATA;
	FILE *status;

	snprintf(path, sizeof(path), "/proc/%d/status", pid);
	if ((status = fopen(path, "re")) == NULL)
		return -1;
	while (cause == ENODATA && getline(&line, &room, status) > 0) {
		if (strncmp(line, key, length) != 0)
			continue;
		*value = strtoull(line + length, &end, base);
		cause = end > line + length && *end == '\n' ? 0 : EINVAL;
	}
	if (ferror(status))
		cause = errno;
	free(line);
	fclose(status);
	errno = cause;
	return cause == 0 ? 0 : -1;
}

int task_namespaces(pid_t pid)
{
	static const struct {
		const char *name;
		int flag;
	} kinds[] = {
		{ "user", CLONE_NEWUSER }, { "mnt", CLONE_NEWNS }, { "pid", CLONE_NEWPID }, { "net", CLONE_NEWNET },
		{ "ipc", CLONE_NEWIPC },   { "uts", CLONE_NEWUTS }, { "cgroup", CLONE_NEWCGROUP }, { "time", CLONE_NEWTIME },
	};
	int flags = 0;

	for (size_t i = 0; i < sizeof(kinds) / sizeof(kinds[0]); i++) {
		char path[64];
		struct stat ours, theirs;

		snprintf(path, sizeof(path), "/proc/self/ns/%s", kinds[i].name);
		if (stat(path, &ours) < 0) {
			/* A kernel can lack each kind but this one. */
			if (errno != ENOENT || kinds[i].flag == CLONE_NEWNS)
				return -1;
			continue;
		}
		snprintf(path, sizeof(path), "/proc/%d/ns/%s", pid, kinds[i].name);
		if (stat(path, &theirs) < 0)
			return -1;
		if (ours.st_ino != theirs.st_ino || ours.st_dev != theirs.st_dev)
			flags |= kinds[i].flag;
	}
	return flags;
}

int task_user_namespace(pid_t pid)
{
	struct stat ours, found;
	char path[64];
	int namespace, parent;

	if (stat("/proc/self/ns/user", &ours) < 0)
		return -1;
	snprintf(path, sizeof(path), "/proc/%d/ns/user", pid);
	for (namespace = open(path, O_RDONLY | O_CLOEXEC); namespace >= 0; namespace = parent) {
		parent = ioctl(namespace, NS_GET_PARENT);
		if (parent >= 0 && fstat(parent, &found) == 0 && found.st_dev == ours.st_dev && found.st_ino == ours.st_ino) {
			close(parent);
			return namespace;
		}
		close(namespace);
	}
	return -1;
}

void task_join(const struct task *task, int namespaces, uid_t uid, gid_t gid)
{
	/* Once the process has ended, `namespaces` may describe a process of the host that has got its number. */
	if (task_check(task) < 0 || (namespaces != 0 && setns(task->pidfd, namespaces) < 0))
		fail("join namespaces");
	if (setgroups(0, NULL) < 0 || setresgid(gid, gid, gid) < 0 || setresuid(uid, uid, uid) < 0)
		fail("become user %u and group %u", uid, gid);
}

/* The inner groups of version 2 may not hold processes: LXC keeps a leaf for attached ones. */
int cgroup_open(const char *group)
{
	char path[4096];
	bool unified = strncmp(group, "unified:", 8) == 0;
	int fd = -1;

	if (unified) {
		group += 8;
		snprintf(path, sizeof(path), "%s/.lxc", group);
		mkdir(path, 0755);
		snprintf(path, sizeof(path), "%s/.lxc/cgroup.procs", group);
		fd = open(path, O_WRONLY | O_CLOEXEC);
	}
	if (fd < 0) {
		snprintf(path, sizeof(path), "%s/cgroup.procs", group);
		fd = open(path, O_WRONLY | O_CLOEXEC);
	}
	return fd;
}

int cgroup_join(const char *group, pid_t pid)
{
	int fd = cgroup_open(group), written;

	if (fd < 0)
		return -1;
	written = dprintf(fd, "%d", pid);
	close(fd);
	return written < 0 ? -1 : 0;
}

void become_memory_copy(char **argv)
{
	char link[64];
	struct stat stat;
	off_t offset = 0;
	ssize_t length = readlink("/proc/self/exe", link, sizeof(link) - 1);
	int program, copy;

	if (length > 0 && strncmp(link, "/memfd:", 7) == 0)
		return;
	program = open("/proc/self/exe", O_RDONLY | O_CLOEXEC);
	copy = memfd_create("incus-sidecar", MFD_CLOEXEC | MFD_ALLOW_SEALING);
	if (program < 0 || copy < 0 || fstat(program, &stat) < 0)
		fail("copy program");
	while (offset < stat.st_size) {
		if (sendfile(copy, program, &offset, (size_t)(stat.st_size - offset)) <= 0)
			fail("copy program");
	}
	if (fcntl(copy, F_ADD_SEALS, F_SEAL_SEAL | F_SEAL_SHRINK | F_SEAL_GROW | F_SEAL_WRITE) < 0)
		fail("seal program");
	fexecve(copy, argv, environ);
	fail("run copy of program");
}
