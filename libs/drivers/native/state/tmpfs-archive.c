/*
 * tmpfs-archive PID START-TIME save MOUNT-POINT FILE
 * tmpfs-archive PID START-TIME load DIRECTORY FILE GROUP...
 *
 * Packs a tmpfs that the host has given to a container, or unpacks it into a new one. MOUNT-POINT is a path in the container, and
 * DIRECTORY one on the host. tar runs as the container's root, and the archive has the container's IDs. The files count
 * against the memory limit of the cgroups that tar joins.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <linux/openat2.h>
#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "sidecar.h"

enum { PID = 2, START_TIME, ACTION, PLACE, FILE_NAME, GROUPS };

static int open_inside(pid_t pid, const char *point)
{
	struct open_how how = { .flags = O_PATH | O_DIRECTORY | O_CLOEXEC, .resolve = RESOLVE_IN_ROOT | RESOLVE_NO_SYMLINKS };
	char path[64];

	snprintf(path, sizeof(path), "/proc/%d/root", pid);
	int root = open(path, O_PATH | O_DIRECTORY | O_CLOEXEC);

	return root < 0 ? -1 : (int)syscall(SYS_openat2, root, point, &how, sizeof(how));
}

int command_tmpfs_archive(int argc, char **argv)
{
	struct task task;

	errno = 0;
	if (argc < GROUPS)
		fail("usage: tmpfs-archive PID START-TIME save|load PLACE FILE [GROUP...]");
	if (task_open(&task, (pid_t)number_of(argv[PID], "process"), (unsigned long long)number_of(argv[START_TIME], "time")) < 0)
		fail("find the container");
	bool saves = strcmp(argv[ACTION], "save") == 0;
	int place = saves ? open_inside(task.pid, argv[PLACE]) : open(argv[PLACE], O_PATH | O_DIRECTORY | O_CLOEXEC);
	int file = open(argv[FILE_NAME], (saves ? O_WRONLY | O_CREAT | O_EXCL : O_RDONLY) | O_NOFOLLOW | O_CLOEXEC, 0600);
	int namespaces = task_namespaces(task.pid);

	if (place < 0 || file < 0 || namespaces < 0 || dup2(file, saves ? STDOUT_FILENO : STDIN_FILENO) < 0)
		fail("open %s", argv[PLACE]);
	for (char **group = argv + GROUPS; *group != NULL; group++) {
		if (cgroup_join(*group, 0) < 0)
			fail("join %s", *group);
	}
	task_join(&task, namespaces & CLONE_NEWUSER, 0, 0);
	if (fchdir(place) < 0)
		fail("enter %s", argv[PLACE]);
	if (saves)
		execlp("tar", "tar", "--create", "--format=posix", "--numeric-owner", "--xattrs", "--acls", "--sparse", "--one-file-system",
		       "--warning=no-file-ignored", "--file=-", ".", NULL);
	else
		execlp("tar", "tar", "--extract", "--numeric-owner", "--xattrs", "--xattrs-include=*", "--acls", "--same-permissions", "--file=-", NULL);
	fail("Cannot run tar");
}
