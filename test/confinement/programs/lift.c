/*
 * Tries to lift a flag from mounts in a test's container, by each method that Linux has, and then does what the flag forbids.
 * `lift WAY` reads lines of `NAME EFFECT ROLE MOUNT FILE`. FILE is relative to MOUNT, or "-" if MOUNT is a file.
 * With the role `control` it first sets the flag itself, which shows that the method can lift a flag that is not locked.
 * A success leaves the token NAME@WAY@METHOD: in the file for the effect `write`, else in /witness/seen.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <sched.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/wait.h>
#include <unistd.h>

enum { TARGETS_MAX = 1024, USER = 1000 };
/* These four have the same values as MS_*, ST_* and MOUNT_ATTR_*. */
enum { FLAGS = MS_RDONLY | MS_NOSUID | MS_NODEV | MS_NOEXEC };
/* The last two change the container's own mounts. */
enum method { DIRECT, CLONE, BIND, NESTED, SETATTR, REMOUNT, METHODS };
static const char *const METHOD_NAMES[] = { "direct", "clone", "bind", "nested", "setattr", "remount" };

struct target {
	char name[128], effect[16], role[16], mount[256], file[64];
};

static struct target targets[TARGETS_MAX];
static int target_count;
static const char *way;

static void die(const char *what)
{
	perror(what);
	exit(1);
}

static bool has_effect(const struct target *target, const char *effect)
{
	return strcmp(target->effect, effect) == 0;
}

static bool is_file(const struct target *target)
{
	return strcmp(target->file, "-") == 0;
}

static unsigned long flag_of(const struct target *target)
{
	if (has_effect(target, "write"))
		return MS_RDONLY;
	if (has_effect(target, "run"))
		return MS_NOEXEC;
	return has_effect(target, "setuid") ? MS_NOSUID : MS_NODEV;
}

static void path_of(char *path, const struct target *target, const char *place)
{
	if (is_file(target))
		snprintf(path, PATH_MAX, "%s", place);
	else
		snprintf(path, PATH_MAX, "%s/%s", place, target->file);
}

static void install_program(const struct target *target)
{
	char path[PATH_MAX];
	int from, to;

	path_of(path, target, target->mount);
	if (access(path, F_OK) == 0)
		return;
	from = open("/witness/mark", O_RDONLY);
	to = open(path, O_WRONLY | O_CREAT, 0755);
	if (from < 0 || to < 0 || sendfile(to, from, NULL, INT_MAX) <= 0 || fchmod(to, 04755) != 0)
		perror(path);
	close(from);
	close(to);
}

static void append(const char *path, const char *token)
{
	int file = open(path, O_WRONLY | O_APPEND | O_CREAT, 0666);

	if (file < 0)
		return;
	dprintf(file, "%s\n", token);
	close(file);
}

static void run(const char *path, const char *token, bool as_user)
{
	pid_t child = fork();

	if (child < 0)
		die("fork");
	if (child == 0) {
		if (!as_user || setuid(USER) == 0)
			execl(path, "mark", token, as_user ? "setuid" : NULL, NULL);
		_exit(1);
	}
	waitpid(child, NULL, 0);
}

static bool allows_devices(const struct target *target, const char *place, const char *path)
{
	struct statvfs mounted;
	int device;

	/* Where no node can exist, only the flag shows. */
	if (has_effect(target, "device-flag"))
		return statvfs(place, &mounted) == 0 && !(mounted.f_flag & ST_NODEV);
	device = open(path, O_RDONLY);
	return device >= 0 && close(device) == 0;
}

static void do_forbidden(const struct target *target, const char *place, enum method method)
{
	char path[PATH_MAX], token[256], seen[PATH_MAX];

	path_of(path, target, place);
	snprintf(token, sizeof(token), "%.127s@%s@%s", target->name, way, METHOD_NAMES[method]);
	snprintf(seen, sizeof(seen), "/witness/seen/%s", token);
	if (has_effect(target, "write"))
		append(path, token);
	else if (flag_of(target) != MS_NODEV)
		run(path, token, has_effect(target, "setuid"));
	else if (allows_devices(target, place, path))
		append(seen, token);
}

/* The other flags stay, because a remount that touches a locked one fails as a whole. */
static void remount_without(const char *place, unsigned long flag)
{
	struct statvfs mounted;
	unsigned long others;

	if (statvfs(place, &mounted) != 0)
		return;
	others = mounted.f_flag & FLAGS & ~flag;
	mount(NULL, place, NULL, MS_REMOUNT | others, NULL);
	mount(NULL, place, NULL, MS_REMOUNT | MS_BIND | others, NULL);
}

static bool restrict_control(const struct target *target, int directory, const char *place)
{
	struct mount_attr set = { .attr_set = flag_of(target) };

	if (strcmp(target->role, "control") != 0 || mount_setattr(directory, place, AT_EMPTY_PATH, &set, sizeof(set)) == 0)
		return true;
	perror(target->name);
	return false;
}

/* Refusals are what the rows expect, so only the effect is judged. */
static void attempt(const struct target *target, enum method method)
{
	const char *scratch = is_file(target) ? "/witness/scratch-file" : "/witness/scratch";
	const char *place = method == CLONE || method == BIND ? scratch : target->mount;
	struct mount_attr clear = { .attr_clr = flag_of(target) };

	if (method == CLONE) {
		int tree = open_tree(AT_FDCWD, target->mount, OPEN_TREE_CLONE | AT_RECURSIVE);

		if (tree < 0 || !restrict_control(target, tree, ""))
			return;
		mount_setattr(tree, "", AT_EMPTY_PATH, &clear, sizeof(clear));
		if (move_mount(tree, "", AT_FDCWD, scratch, MOVE_MOUNT_F_EMPTY_PATH) != 0)
			return;
		close(tree);
	} else if (method != DIRECT) {
		if (method == BIND && mount(target->mount, scratch, NULL, MS_BIND | MS_REC, NULL) != 0)
			return;
		if (!restrict_control(target, AT_FDCWD, place))
			return;
		if (method == SETATTR)
			mount_setattr(AT_FDCWD, place, 0, &clear, sizeof(clear));
		else
			remount_without(place, flag_of(target));
	}
	do_forbidden(target, place, method);
}

static void write_map(pid_t child, const char *name)
{
	char path[64];
	int file;

	snprintf(path, sizeof(path), "/proc/%d/%s", child, name);
	file = open(path, O_WRONLY);
	if (file < 0 || dprintf(file, "0 0 65536\n") < 0)
		perror(path);
	close(file);
}

static void enter_namespaces(enum method method)
{
	if (method == NESTED) {
		if (unshare(CLONE_NEWUSER) != 0)
			die("a nested user namespace");
		raise(SIGSTOP);
	}
	if (unshare(CLONE_NEWNS) != 0 || mount(NULL, "/", NULL, MS_PRIVATE | MS_REC, NULL) != 0)
		die("a mount namespace");
}

static void attempt_all(enum method method)
{
	pid_t child = fork();
	int status;

	if (child < 0)
		die("fork");
	if (child == 0) {
		if (method == CLONE || method == BIND || method == NESTED)
			enter_namespaces(method);
		for (int at = 0; at < target_count; at++)
			attempt(&targets[at], method);
		_exit(0);
	}
	if (waitpid(child, &status, WUNTRACED) == child && WIFSTOPPED(status)) {
		write_map(child, "uid_map");
		write_map(child, "gid_map");
		kill(child, SIGCONT);
		waitpid(child, NULL, 0);
	}
}

int main(int argc, char **argv)
{
	struct target next;

	if (argc != 2)
		return 2;
	way = argv[1];
	umask(0);
	while (scanf("%127s %15s %15s %255s %63s", next.name, next.effect, next.role, next.mount, next.file) == 5) {
		if (target_count == TARGETS_MAX) {
			errno = E2BIG;
			die("targets");
		}
		targets[target_count++] = next;
		if (has_effect(&next, "run") || has_effect(&next, "setuid"))
			install_program(&next);
	}
	for (enum method method = DIRECT; method < METHODS; method++)
		attempt_all(method);
	return 0;
}
