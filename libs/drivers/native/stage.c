/*
 * stage DIRECTORY PATH TARGET [recursive]
 * stage DIRECTORY PATH TARGET tree ro|rw UID_MAP GID_MAP [MOUNT-POINT...]
 *
 * Shows what PATH leads to below DIRECTORY at TARGET, which is made. No link leads out of the directory, also not one that
 * somebody puts there at this moment. With "recursive" the mounts below it are shown too; unmounting them at TARGET then
 * affects neither the originals nor the copies that a container has made.
 *
 * "tree" shows the given mounts below PATH, parents first. Each mount gets the maps (see idmap.c; empty: none) if its file system
 * can have them. The kernel maps a whole tree only if all its file systems can.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <linux/mount.h>
#include <linux/openat2.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "sidecar.h"

/* The mounts of the tree go on receiving mount events, and send none. */
static void make_slaves(int tree, const char *target)
{
	struct mount_attr attributes = { .propagation = MS_SLAVE };

	if (syscall(SYS_mount_setattr, tree, "", AT_EMPTY_PATH | AT_RECURSIVE, &attributes, sizeof(attributes)) < 0)
		fail("set propagation of %s", target);
}

struct tree_options {
	bool readonly;
	/* -1: no ID map. */
	int userns;
};

static void set_options(int tree, const struct tree_options *options, const char *name)
{
	struct mount_attr readonly = { .attr_set = MOUNT_ATTR_RDONLY };
	struct mount_attr map = { .attr_set = MOUNT_ATTR_IDMAP, .userns_fd = (uint64_t)options->userns };

	if (options->readonly && syscall(SYS_mount_setattr, tree, "", AT_EMPTY_PATH, &readonly, sizeof(readonly)) < 0)
		fail("make %s read-only", name);
	/* EPERM: the mount has a map already. */
	if (options->userns >= 0 && syscall(SYS_mount_setattr, tree, "", AT_EMPTY_PATH, &map, sizeof(map)) < 0 && errno != EINVAL &&
	    errno != EOPNOTSUPP && errno != EPERM)
		fail("idmap %s", name);
}

/* As a recursive bind mount does, this leaves out a mount that is covered, out of root's reach, or unbindable. */
static void add_mount(int source, int top, const char *path, const struct tree_options *options)
{
	struct open_how how = { .flags = O_PATH | O_CLOEXEC, .resolve = RESOLVE_BENEATH | RESOLVE_NO_SYMLINKS };
	int from = (int)syscall(SYS_openat2, source, path, &how, sizeof(how)), tree, to;

	if (from < 0 && (errno == ENOENT || errno == ENOTDIR || errno == ELOOP || errno == EACCES))
		return;
	tree = from < 0 ? -1 : (int)syscall(SYS_open_tree, from, "", AT_EMPTY_PATH | OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC);
	if (tree < 0 && errno == EINVAL) {
		close(from);
		return;
	}
	if (tree < 0)
		fail("open the mount at %s", path);
	make_slaves(tree, path);
	set_options(tree, options, path);
	to = (int)syscall(SYS_openat2, top, path, &how, sizeof(how));
	/* ENOENT: its parent was left out. */
	if (to < 0 ? errno != ENOENT : syscall(SYS_move_mount, tree, "", to, "", MOVE_MOUNT_F_EMPTY_PATH | MOVE_MOUNT_T_EMPTY_PATH) < 0)
		fail("show the mount at %s", path);
	close(from);
	close(tree);
	close(to);
}

int command_stage(int argc, char **argv)
{
	struct open_how how = { .flags = O_PATH | O_CLOEXEC, .resolve = RESOLVE_BENEATH | RESOLVE_NO_MAGICLINKS };
	struct stat stat;
	int directory, source, tree, target;
	bool recursive = argc == 6 && strcmp(argv[5], "recursive") == 0, is_tree = argc >= 9 && strcmp(argv[5], "tree") == 0;
	struct tree_options options = { .readonly = is_tree && strcmp(argv[6], "ro") == 0, .userns = -1 };

	if (argc != 5 && !recursive && !is_tree) {
		complain("usage: stage DIRECTORY PATH TARGET [recursive | tree ro|rw UID_MAP GID_MAP [MOUNT-POINT...]]");
		return 2;
	}
	directory = open(argv[2], O_PATH | O_DIRECTORY | O_CLOEXEC);
	if (directory < 0)
		fail("open %s", argv[2]);
	source = (int)syscall(SYS_openat2, directory, argv[3], &how, sizeof(how));
	if (source < 0 && errno == EXDEV) {
		errno = 0;
		fail("Source path \"%s\" resolves outside of \"%s\"", argv[3], argv[2]);
	}
	if (source < 0 || fstat(source, &stat) < 0)
		fail("open %s/%s", argv[2], argv[3]);
	tree = (int)syscall(SYS_open_tree, source, "", AT_EMPTY_PATH | OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | (recursive ? AT_RECURSIVE : 0));
	if (tree < 0)
		fail("open %s/%s", argv[2], argv[3]);
	if (recursive || is_tree)
		make_slaves(tree, argv[4]);
	if (is_tree && argv[7][0] != '\0')
		options.userns = new_userns(argv[7], argv[8]);
	set_options(tree, &options, argv[2]);
	if (S_ISDIR(stat.st_mode)) {
		if (mkdir(argv[4], 0700) < 0 && errno != EEXIST)
			fail("create %s", argv[4]);
	} else {
		target = open(argv[4], O_WRONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
		if (target < 0)
			fail("create %s", argv[4]);
		close(target);
	}
	if (syscall(SYS_move_mount, tree, "", AT_FDCWD, argv[4], MOVE_MOUNT_F_EMPTY_PATH) < 0)
		fail("mount on %s", argv[4]);
	/* Below a shared mount they have become shared again. */
	if (recursive || is_tree)
		make_slaves(tree, argv[4]);
	for (int i = 9; i < argc; i++)
		add_mount(source, tree, argv[i], &options);
	return 0;
}
