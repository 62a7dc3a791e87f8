/* Looks at a walker from outside, at the moment when it begins to depend on its sandbox. The report goes to standard error. */
#define _GNU_SOURCE
#include <err.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/ptrace.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "trees.h"

enum { NO_SYMLINKS = 0x2000 };

pid_t start_traced(char **command)
{
	pid_t pid = (pid_t)MUST(fork());

	if (pid == 0) {
		MUST(ptrace(PTRACE_TRACEME, 0, 0, 0));
		MUST(execv(command[0], command));
	}
	MUST(waitpid(pid, NULL, 0));
	return pid;
}

static void run_until_first_listing(pid_t pid)
{
	struct __ptrace_syscall_info call = { 0 };
	int status;

	MUST(ptrace(PTRACE_SETOPTIONS, pid, 0, PTRACE_O_TRACESYSGOOD | PTRACE_O_EXITKILL));
	while (call.op != PTRACE_SYSCALL_INFO_ENTRY || (call.entry.nr != SYS_getdents64 && call.entry.nr != SYS_exit_group)) {
		MUST(ptrace(PTRACE_SYSCALL, pid, 0, 0));
		MUST(waitpid(pid, &status, 0));
		if (!WIFSTOPPED(status))
			errx(BROKEN, "the program has ended with status %d", status);
		MUST(ptrace(PTRACE_GET_SYSCALL_INFO, pid, sizeof(call), &call));
	}
}

static void print_status(void)
{
	FILE *status = fopen("status", "r");
	char line[256];

	if (status == NULL)
		err(BROKEN, "open the status");
	while (fgets(line, sizeof(line), status) != NULL) {
		if (strncmp(line, "CapPrm:", 7) == 0 || strncmp(line, "NoNewPrivs:", 11) == 0 || strncmp(line, "Seccomp:", 8) == 0)
			fputs(line, stderr);
	}
	fclose(status);
}

/* Says where ".." leads from a link in /proc/PID. */
static void print_reach(int directory, const char *name)
{
	struct stat st;
	struct statvfs mount;
	struct dirent **names;

	MUST(fstatat(directory, name, &st, 0));
	if (!S_ISDIR(st.st_mode))
		return;
	int top = (int)MUST(openat(directory, name, O_RDONLY));

	for (ino_t before = 0; before != st.st_ino;) {
		int parent = (int)MUST(openat(top, "..", AS_DIRECTORY));

		close(top);
		top = parent;
		before = st.st_ino;
		MUST(fstat(top, &st));
	}
	MUST(fstatvfs(top, &mount));
	int count = list_names(top, &names);
	bool is_safe = (mount.f_flag & ST_NODEV) != 0 && (mount.f_flag & NO_SYMLINKS) != 0;

	if (count > 0 || (mount.f_flag & ST_RDONLY) == 0)
		fprintf(stderr, "%s %lu%s\n", mount.f_flag & ST_RDONLY ? "reads" : "writes", st.st_ino, is_safe ? "" : " with links or devices");
	free_names(names, count);
	close(top);
}

int inspect(char **command)
{
	char path[PATH_MAX];
	struct dirent **names;
	pid_t pid = start_traced(command);

	run_until_first_listing(pid);
	snprintf(path, sizeof(path), "/proc/%d", pid);
	MUST(chdir(path));
	print_status();
	print_reach(AT_FDCWD, "root");
	print_reach(AT_FDCWD, "cwd");
	int descriptors = (int)MUST(open("fd", AS_DIRECTORY));
	int count = list_names(descriptors, &names);
	int status;

	for (int i = 0; i < count; i++)
		print_reach(descriptors, names[i]->d_name);
	MUST(ptrace(PTRACE_DETACH, pid, 0, 0));
	MUST(waitpid(pid, &status, 0));
	return WIFEXITED(status) ? WEXITSTATUS(status) : 1;
}
