/*
 * mount PID START-TIME SOURCE TARGET OPTIONS [INNER...]
 * unmount PID START-TIME TARGET [placeholder] [INNER...]
 *
 * Disks of a running container. OPTIONS is a list of "ro", "nosuid", "nodev", "noexec", "noatime", "private",
 * "slave", "shared", "unbindable", "recursive", "idmap" and "file", separated by commas; "idmap" shows the owners on disk as the same numbers inside, "file" says the
 * source is not a directory. The target is created where it is missing, as root of the container and inside its own tree.
 * It stays when the mount goes, with "placeholder" only if it is not an empty file.
 *
 * INNER are mount points below the target, parents first. Their mounts stay in view, with their content and their open files.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <linux/mount.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "sidecar.h"

/* From <sys/mount.h>, which does not go together with <linux/mount.h>. */
int umount2(const char *target, int flags);
#define MNT_DETACH 2
#define UMOUNT_NOFOLLOW 8

struct options {
	uint64_t attributes, propagation;
	bool recursive, idmap, file;
};

static void parse_options(char *text, struct options *options)
{
	static const struct {
		const char *name;
		uint64_t attribute, propagation;
	} known[] = {
		{ "ro", MOUNT_ATTR_RDONLY, 0 },	    { "nosuid", MOUNT_ATTR_NOSUID, 0 },	  { "nodev", MOUNT_ATTR_NODEV, 0 },
		{ "noexec", MOUNT_ATTR_NOEXEC, 0 }, { "noatime", MOUNT_ATTR_NOATIME, 0 }, { "private", 0, MS_PRIVATE },
		{ "slave", 0, MS_SLAVE },	    { "shared", 0, MS_SHARED },		  { "unbindable", 0, MS_UNBINDABLE },
	};
	char *rest;

	for (char *word = strtok_r(text, ",", &rest); word != NULL; word = strtok_r(NULL, ",", &rest)) {
		size_t i = 0;

		while (i < sizeof(known) / sizeof(known[0]) && strcmp(word, known[i].name) != 0)
			i++;
		if (i < sizeof(known) / sizeof(known[0])) {
			options->attributes |= known[i].attribute;
			if (known[i].propagation != 0)
				options->propagation = known[i].propagation;
		} else if (strcmp(word, "recursive") == 0) {
			options->recursive = true;
		} else if (strcmp(word, "idmap") == 0) {
			options->idmap = true;
		} else if (strcmp(word, "file") == 0) {
			options->file = true;
		} else {
			errno = 0;
			fail("mount option %s cannot be used on a running instance", word);
		}
	}
}

static void open_container(struct task *task, char **argv, int *namespaces)
{
	errno = 0;
	if (task_open(task, (pid_t)number_of(argv[2], "pid"), strtoull(argv[3], NULL, 10)) < 0)
		fail("instance is not running");
	*namespaces = task_namespaces(task->pid);
	if (*namespaces < 0)
		fail("instance is not running");
	if ((*namespaces & CLONE_NEWUSER) == 0)
		become_memory_copy(argv);
	prctl(PR_SET_DUMPABLE, 0);
	*namespaces &= CLONE_NEWUSER | CLONE_NEWNS;
}

/* A copy of the mount that belongs to no tree yet, made with the host's view and rights. */
static int detached_copy(const char *source, const struct options *options, pid_t pid, bool has_userns)
{
	struct mount_attr attributes = { .attr_set = options->attributes, .propagation = options->propagation };
	unsigned int recursive = options->recursive ? AT_RECURSIVE : 0;
	int tree = (int)syscall(SYS_open_tree, AT_FDCWD, source, OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | recursive);
	char path[64];

	if (tree < 0)
		fail("open %s", source);
	/* Of the set of access time modes one must be cleared when one is set. */
	if ((options->attributes & MOUNT_ATTR_NOATIME) != 0)
		attributes.attr_clr = MOUNT_ATTR__ATIME;
	if (syscall(SYS_mount_setattr, tree, "", AT_EMPTY_PATH | recursive, &attributes, sizeof(attributes)) < 0)
		fail("set options of %s", source);
	if (options->idmap && has_userns) {
		struct mount_attr map = { .attr_set = MOUNT_ATTR_IDMAP };
		int userns;

		snprintf(path, sizeof(path), "/proc/%d/ns/user", pid);
		userns = open(path, O_RDONLY | O_CLOEXEC);
		if (userns < 0)
			fail("open user namespace");
		map.userns_fd = (uint64_t)userns;
		if (syscall(SYS_mount_setattr, tree, "", AT_EMPTY_PATH | recursive, &map, sizeof(map)) < 0) {
			if (errno == EINVAL) {
				errno = 0;
				fail("the file system of %s has no idmapped mounts, which unprivileged containers need", source);
			}
			fail("idmap %s", source);
		}
		close(userns);
	}
	return tree;
}

static void enter(const struct task *task, int namespaces)
{
	task_join(task, namespaces, 0, 0);
	if (chdir("/") < 0)
		fail("enter root");
	umask(022);
}

/* The functions below complain before they return false. */
static bool create_target(char *target, bool file)
{
	struct stat found;

	for (char *slash = strchr(target + 1, '/'); slash != NULL; slash = strchr(slash + 1, '/')) {
		*slash = '\0';
		bool exists = mkdir(target, 0755) == 0 || errno == EEXIST;

		if (!exists)
			complain("create %s: %m", target);
		*slash = '/';
		if (!exists)
			return false;
	}
	if ((file ? mknod(target, S_IFREG | 0644, 0) : mkdir(target, 0755)) < 0 && errno != EEXIST)
		complain("create %s: %m", target);
	else if (stat(target, &found) < 0)
		complain("find %s: %m", target);
	else if (S_ISDIR(found.st_mode) == file)
		complain("mount on %s: %s", target, strerror(file ? EISDIR : ENOTDIR));
	else
		return true;
	return false;
}

static bool attach(int tree, const char *target)
{
	if (syscall(SYS_move_mount, tree, "", AT_FDCWD, target, MOVE_MOUNT_F_EMPTY_PATH) == 0)
		return true;
	complain("mount on %s: %m", target);
	return false;
}

struct inner_mount {
	char *path;
	int tree;
	bool file;
};

static bool create_targets(const struct inner_mount *inner)
{
	for (; inner->path != NULL; inner++) {
		if (!create_target(inner->path, inner->file))
			return false;
	}
	return true;
}

static int copy_of(const char *path)
{
	return (int)syscall(SYS_open_tree, AT_FDCWD, path, OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | AT_RECURSIVE | AT_SYMLINK_NOFOLLOW);
}

static int detach(const char *path)
{
	return umount2(path, MNT_DETACH | UMOUNT_NOFOLLOW);
}

/* Leaves out a path whose mount went with an earlier one, or that the container has unmounted. The last entry has no path. */
static struct inner_mount *take_off(char **paths, int count)
{
	struct inner_mount *all = calloc((size_t)count + 1, sizeof(*all)), *next = all;
	struct stat found;

	if (all == NULL)
		fail("allocate memory");
	for (int i = 0; i < count; i++) {
		int tree = copy_of(paths[i]);

		if (tree >= 0 && fstat(tree, &found) == 0 && detach(paths[i]) == 0)
			*next++ = (struct inner_mount){ .path = paths[i], .tree = tree, .file = !S_ISDIR(found.st_mode) };
	}
	return all;
}

static bool put_back(const struct inner_mount *inner)
{
	bool is_done = true;

	for (; inner->path != NULL; inner++)
		is_done &= attach(inner->tree, inner->path);
	return is_done;
}

int command_mount(int argc, char **argv)
{
	struct options options = { .propagation = MS_PRIVATE };
	struct task task;
	int namespaces, tree;

	if (argc < 7 || argv[5][0] != '/') {
		complain("usage: mount PID START-TIME SOURCE TARGET OPTIONS [INNER...]");
		return 2;
	}
	open_container(&task, argv, &namespaces);
	parse_options(argv[6], &options);
	tree = detached_copy(argv[4], &options, task.pid, (namespaces & CLONE_NEWUSER) != 0);
	enter(&task, namespaces);
	if (!create_target(argv[5], options.file))
		return 1;
	struct inner_mount *inner = take_off(argv + 7, argc - 7);
	bool is_done = attach(tree, argv[5]);

	if (is_done && !create_targets(inner)) {
		detach(argv[5]);
		is_done = false;
	}
	return put_back(inner) && is_done ? 0 : 1;
}

int command_unmount(int argc, char **argv)
{
	struct task task;
	struct stat found;
	int namespaces;

	if (argc < 5 || argv[4][0] != '/') {
		complain("usage: unmount PID START-TIME TARGET [placeholder] [INNER...]");
		return 2;
	}
	bool is_placeholder = argc > 5 && strcmp(argv[5], "placeholder") == 0;
	int first_inner = is_placeholder ? 6 : 5;

	open_container(&task, argv, &namespaces);
	enter(&task, namespaces);
	struct inner_mount *inner = take_off(argv + first_inner, argc - first_inner);
	int former = inner->path == NULL ? -1 : copy_of(argv[4]);
	/* Not mounted there any more: the container did it itself. */
	bool is_done = detach(argv[4]) == 0 || errno == EINVAL || errno == ENOENT;

	if (!is_done) {
		complain("unmount %s: %m", argv[4]);
	} else if (!create_targets(inner)) {
		attach(former, argv[4]);
		is_done = false;
	}
	if (is_done && is_placeholder && lstat(argv[4], &found) == 0 && S_ISREG(found.st_mode) && found.st_size == 0)
		unlink(argv[4]);
	return put_back(inner) && is_done ? 0 : 1;
}
