/*
 * stage DIRECTORY PATH TARGET [recursive]
 *
 * Shows what PATH leads to below DIRECTORY at TARGET, which is made. No link leads out of the directory, also not one that
 * somebody puts there at this moment. With "recursive" the mounts below it are shown too; unmounting them at TARGET then
 * affects neither the originals nor the copies that a container has made.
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

int command_stage(int argc, char **argv)
{
	struct open_how how = { .flags = O_PATH | O_CLOEXEC, .resolve = RESOLVE_BENEATH | RESOLVE_NO_MAGICLINKS };
	struct stat stat;
	int directory, source, tree, target;
	bool recursive = argc == 6 && strcmp(argv[5], "recursive") == 0;

	if (argc != 5 && !recursive) {
		complain("usage: stage DIRECTORY PATH TARGET [recursive]");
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
	if (recursive)
		make_slaves(tree, argv[4]);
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
	if (recursive)
		make_slaves(tree, argv[4]);
	return 0;
}
