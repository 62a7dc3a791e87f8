/*
 * chmod() with a set-ID bit, and setxattr() of what may be a file capability, in a container that writes to the host as its root. Such a
 * file would give that privilege to every user of the host. So only files on the disks in RUN-DIR/intercept.private can get it.
 *
 * The kernel would read the arguments again, so the call is always made here.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <linux/openat2.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "intercept.h"

/* It has "DEVICE INODE PATH" and a zero byte for each disk. The numbers are those of its top directory. */
static const char *list_path(const struct container *container)
{
	static char path[PATH_MAX];

	snprintf(path, sizeof(path), "%s/intercept.private", container->run_dir);
	return path;
}

bool guards_privileges(const struct container *container)
{
	return access(list_path(container), F_OK) == 0 || errno != ENOENT;
}

static long open_file(struct call *call)
{
	int flags = O_PATH | O_CLOEXEC | (call->request.place.follows_link ? 0 : O_NOFOLLOW);

	call->source = strcmp(call->request.place.path, ".") == 0 ? call->start : openat(call->start, call->request.place.path, flags);
	return or_errno(call->source);
}

/* The caller decides where a path leads, as with chroot(). The numbers and the mount show whether it is still that disk. */
static bool is_on_disk(const struct call *call, const char *entry, const struct statx *file)
{
	struct open_how how = { .flags = O_PATH | O_CLOEXEC, .resolve = RESOLVE_IN_ROOT | RESOLVE_NO_MAGICLINKS };
	unsigned long long device, inode;
	struct statx top;
	int path_at, opened;
	bool is_same;

	if (sscanf(entry, "%llu %llu %n", &device, &inode, &path_at) != 2)
		return false;
	opened = (int)syscall(SYS_openat2, call->root, entry + path_at, &how, sizeof(how));
	if (opened < 0)
		return false;
	is_same = statx(opened, "", AT_EMPTY_PATH, STATX_INO | STATX_MNT_ID, &top) == 0 && (top.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0 &&
		  makedev(top.stx_dev_major, top.stx_dev_minor) == device && top.stx_ino == inode && top.stx_mnt_id == file->stx_mnt_id;
	close(opened);
	return is_same;
}

static bool is_private(const struct call *call, const struct statx *file)
{
	FILE *list = fopen(list_path(call->container), "re");
	char *entry = NULL;
	size_t size = 0;
	bool is_found = false;

	while (list != NULL && !is_found && getdelim(&entry, &size, '\0', list) > 0)
		is_found = is_on_disk(call, entry, file);
	free(entry);
	if (list != NULL)
		fclose(list);
	return is_found;
}

/* These calls take no O_PATH descriptor, and the container's /proc does not show this process. */
static long change_file(struct call *call)
{
	const struct request *request = &call->request;
	char path[32];

	snprintf(path, sizeof(path), "self/fd/%d", call->source);
	if (fchdir(call->directory) < 0)
		return -errno;
	if (request->privilege.size == 0)
		return or_errno(chmod(path, request->privilege.mode));
	return or_errno(setxattr(path, request->privilege.name, request->privilege.value, request->privilege.size, request->privilege.flags));
}

long emulate_privilege(struct call *call)
{
	long opened = step_as_caller(call, 0, open_file);
	struct statx file;

	if (opened < 0)
		return opened;
	call->directory = open("/proc", O_PATH | O_DIRECTORY | O_CLOEXEC);
	if (call->directory < 0 || statx(call->source, "", AT_EMPTY_PATH, STATX_TYPE | STATX_MNT_ID, &file) < 0)
		return -errno;
	if (!S_ISDIR(file.stx_mode) && !is_private(call, &file)) {
		/* As on a file system that cannot store them, so that copies of whole trees succeed. */
		if (strcmp(call->request.privilege.name, "security.capability") == 0)
			return -EOPNOTSUPP;
		call->request.privilege.mode &= ~(mode_t)(S_ISUID | S_ISGID);
	}
	return step_as_caller(call, 0, change_file);
}
