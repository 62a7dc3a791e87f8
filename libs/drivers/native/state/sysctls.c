/*
 * sysctls PID START-TIME save|load
 *
 * Carries the general network settings of a container, of which CRIU saves only some. Standard output or input has a line for each:
 * its path below /proc/sys/net, a space, and its value. They are read and written with the rights of the container's root.
 */
#define _GNU_SOURCE
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "sidecar.h"

enum { PID = 2, START_TIME, ACTION, ARGUMENTS };
enum { VALUE_BYTES = 4096, ALL_BYTES = 1 << 20 };

static bool read_value(const char *path, char value[VALUE_BYTES])
{
	if (read_whole_file(path, value, VALUE_BYTES) < 0)
		return false;
	value[strcspn(value, "\n")] = '\0';
	return true;
}

static void print_directory(const char *name)
{
	DIR *directory = opendir(name);

	for (struct dirent *entry; directory != NULL && (entry = readdir(directory)) != NULL;) {
		char path[PATH_MAX], value[VALUE_BYTES];
		struct stat file;

		snprintf(path, sizeof(path), "%s/%s", name, entry->d_name);
		if (stat(path, &file) == 0 && S_ISREG(file.st_mode) && (file.st_mode & S_IWUSR) != 0 && read_value(path, value))
			printf("%s %s\n", path, value);
	}
}

/* A setting that this kernel lacks is left out. */
static bool set_value(const char *path, const char *value)
{
	char present[VALUE_BYTES];
	bool is_set;
	int fd;

	if (!read_value(path, present) || strcmp(present, value) == 0)
		return true;
	if ((fd = open(path, O_WRONLY | O_CLOEXEC)) < 0)
		return false;
	is_set = dprintf(fd, "%s\n", value) > 0;
	close(fd);
	return is_set;
}

static void set_all(char *lines, bool must_succeed)
{
	for (char *line; (line = strsep(&lines, "\n")) != NULL;) {
		char *path = strsep(&line, " ");

		if (line != NULL && !set_value(path, line) && must_succeed)
			fail("set net/%s", path);
	}
}

int command_sysctls(int argc, char **argv)
{
	static char lines[ALL_BYTES], again[ALL_BYTES];
	struct task task;

	errno = 0;
	if (argc != ARGUMENTS)
		fail("usage: sysctls PID START-TIME save|load");
	if (task_open(&task, (pid_t)number_of(argv[PID], "process"), (unsigned long long)number_of(argv[START_TIME], "time")) < 0)
		fail("find the container");
	int namespaces = task_namespaces(task.pid);

	if (namespaces < 0 || (namespaces & CLONE_NEWNET) == 0)
		fail("find the network of the container");
	task_join(&task, namespaces & (CLONE_NEWUSER | CLONE_NEWNET), 0, 0);
	if (chdir("/proc/sys/net") < 0)
		fail("open /proc/sys/net");
	if (strcmp(argv[ACTION], "save") == 0) {
		print_directory("core");
		print_directory("ipv4");
		print_directory("ipv6");
		return fflush(stdout) == 0 ? 0 : 1;
	}
	/* Some values are accepted only after a different one, as the range of local ports. */
	memcpy(again, lines, fread(lines, 1, sizeof(lines) - 1, stdin));
	set_all(lines, false);
	set_all(again, true);
	return 0;
}
