/*
 * Races are too short to be hit by chance. So this stops a walker at its system calls, and replaces the very name that a call is about
 * to use. The former entry stays in its directory under a new name.
 */
#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/ptrace.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <unistd.h>

#include "trees.h"

/* Some walkers end at the first surprise, so a run attacks only one kind of call. */
enum kind { OPENING, ATTRIBUTES, MODE, OTHER, KINDS };
enum { RARITY = 4, AMBUSHES_MAX = 60 };

static const struct call {
	uint64_t number;
	enum kind kind;
	/* The name is then the second argument, or else the first one and in the current directory. */
	bool has_directory;
} CALLS[] = {
	{ SYS_openat, OPENING, true },
	{ SYS_readlinkat, OPENING, true },
	{ SYS_llistxattr, ATTRIBUTES, false },
	{ SYS_lgetxattr, ATTRIBUTES, false },
	{ SYS_lsetxattr, ATTRIBUTES, false },
	{ SYS_fchmodat, MODE, true },
	{ SYS_fchownat, MODE, true },
	{ SYS_utimensat, OTHER, true },
	{ SYS_unlinkat, OTHER, true },
	{ SYS_linkat, OTHER, true },
	{ SYS_newfstatat, OTHER, true },
	{ SYS_statx, OTHER, true },
#ifdef SYS_chmod
	{ SYS_readlink, OPENING, false },
	{ SYS_chmod, MODE, false },
	{ SYS_lchown, MODE, false },
#endif
};

static int top;
static int ambushes;

/* The walker's mount may be read-only, so this opens the same directory in ours. Returns -1 for one on a different file system. */
static int open_directory_of(pid_t thread, int fd)
{
	union {
		struct file_handle handle;
		char space[sizeof(struct file_handle) + MAX_HANDLE_SZ];
	} found = { .handle.handle_bytes = MAX_HANDLE_SZ };
	struct stat own, theirs;
	char path[64];
	int mount;

	if (fd == AT_FDCWD)
		snprintf(path, sizeof(path), "/proc/%d/cwd", thread);
	else
		snprintf(path, sizeof(path), "/proc/%d/fd/%d", thread, fd);
	MUST(fstat(top, &own));
	/* A different thread may have ended the walker. */
	if (stat(path, &theirs) < 0 || theirs.st_dev != own.st_dev ||
	    name_to_handle_at(AT_FDCWD, path, &found.handle, &mount, AT_SYMLINK_FOLLOW) < 0)
		return -1;
	return (int)MUST(open_by_handle_at(top, &found.handle, O_RDONLY | O_DIRECTORY));
}

/* Of the current directory, which changes. Returns -1 outside of the tree. */
static int depth_in_tree(void)
{
	struct stat wanted, st = { 0 };
	ino_t before;
	int depth = -1;

	MUST(fstat(top, &wanted));
	do {
		before = st.st_ino;
		MUST(stat(".", &st));
		MUST(chdir(".."));
		depth++;
	} while (st.st_ino != wanted.st_ino && st.st_ino != before);
	return st.st_ino == wanted.st_ino ? depth : -1;
}

static void replace(int directory, const char *name, const char *outside)
{
	char decoy[32];

	MUST(fchdir(directory));
	int depth = depth_in_tree();

	MUST(fchdir(directory));
	if (depth < 0 || faccessat(directory, name, F_OK, AT_SYMLINK_NOFOLLOW) < 0)
		return;
	snprintf(decoy, sizeof(decoy), "decoy-%d-%d", getpid(), ambushes++);
	generate_decoy(decoy, depth, outside);
	if (renameat2(directory, decoy, directory, name, RENAME_EXCHANGE) < 0 && errno != ENOENT)
		err(BROKEN, "swap a name");
}

static void consider(pid_t thread, enum kind kind, const char *outside)
{
	struct __ptrace_syscall_info info = { 0 };
	const struct call *call = CALLS;
	char name[NAME_MAX + 2] = "";

	if (ptrace(PTRACE_GET_SYSCALL_INFO, thread, sizeof(info), &info) < 0 || info.op != PTRACE_SYSCALL_INFO_ENTRY)
		return;
	while (call < CALLS + COUNT(CALLS) && (call->number != info.entry.nr || call->kind != kind))
		call++;
	if (call == CALLS + COUNT(CALLS) || ambushes == AMBUSHES_MAX || below(RARITY) > 0)
		return;
	struct iovec ours = { name, NAME_MAX + 1 }, theirs = { (void *)info.entry.args[call->has_directory], NAME_MAX + 1 };

	if (process_vm_readv(thread, &ours, 1, &theirs, 1, 0) < 0)
		return;
	/* Of a path it takes the first step. */
	name[strcspn(name, "/")] = '\0';
	if (name[0] == '\0' || strcmp(name, ".") == 0)
		return;
	int directory = open_directory_of(thread, call->has_directory ? (int)info.entry.args[0] : AT_FDCWD);

	if (directory >= 0) {
		replace(directory, name, outside);
		close(directory);
	}
}

int ambush(unsigned long round, const char *outside, char **command)
{
	pid_t pid = start_traced(command);
	int status;

	top = (int)MUST(open(".", AS_DIRECTORY));
	MUST(ptrace(PTRACE_SETOPTIONS, pid, 0, PTRACE_O_TRACESYSGOOD | PTRACE_O_EXITKILL | PTRACE_O_TRACECLONE));
	MUST(ptrace(PTRACE_SYSCALL, pid, 0, 0));
	for (;;) {
		pid_t thread = (pid_t)MUST(waitpid(-1, &status, __WALL));

		if (!WIFSTOPPED(status) && thread == pid)
			return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
		if (!WIFSTOPPED(status))
			continue;
		int signal = WSTOPSIG(status);
		bool is_call = signal == (SIGTRAP | 0x80);

		if (is_call)
			consider(thread, round % KINDS, outside);
		if (ptrace(PTRACE_SYSCALL, thread, 0, is_call || signal == SIGTRAP || signal == SIGSTOP ? 0 : signal) < 0 && errno != ESRCH)
			err(BROKEN, "resume the walker");
	}
}
