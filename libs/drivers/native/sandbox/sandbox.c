/*
 * sandbox [OPTION ...] -- PATH NAME [ARGUMENT ...]
 *
 * Runs a program with only what the options give it. `libs/drivers/src/host/programs/sandbox.ts` explains them. The process keeps its
 * PID, and exits with 125 if it cannot be confined.
 *
 *   user=UID:GID  capabilities=MASK  network  unix-sockets  signals
 *   read=PATH  write=PATH  own=PATH  tree=PATH     what its root directory has. A missing path is left out.
 *   host=read|write  hide=PATH                     the host's root directory instead of an empty one
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <grp.h>
#include <limits.h>
#include <linux/capability.h>
#include <linux/mount.h>
#include <mntent.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "sidecar.h"

/* The headers of the kernel and of the C library do not go together everywhere. */
#define DETACH 2
#define TMPFS_OPTIONS "mode=755,size=256m,nr_inodes=64k"

struct grant {
	/* The first letter of its option. */
	char kind;
	const char *given;
	char *real;
	struct stat stat;
	/* A mount that is attached nowhere yet, or with `is_copy` the open file. */
	int fd;
	bool is_copy;
};

static struct {
	uid_t uid;
	gid_t gid;
	uint64_t capabilities;
	bool has_network, has_unix_sockets, has_signals;
	const char *host;
	struct grant *grants;
	size_t count;
} sandbox;

static int mount_at(const char *source, const char *target, const char *type, unsigned long flags, const char *options)
{
	return (int)syscall(SYS_mount, source, target, type, flags, options);
}

static int restrict_mount(int fd, const char *path, uint64_t set)
{
	struct mount_attr attributes = { .attr_set = set };

	return (int)syscall(SYS_mount_setattr, fd, path, AT_EMPTY_PATH | AT_RECURSIVE, &attributes, sizeof(attributes));
}

static void add_grant(char kind, const char *path)
{
	struct grant grant = { .kind = kind, .given = path, .real = realpath(path, NULL) };
	char inside[PATH_MAX + 2];

	if (grant.real == NULL && (errno == ENOENT || errno == ENOTDIR))
		return;
	/* The dot mounts a snapshot of ZFS, which works only in the host's namespace. */
	snprintf(inside, sizeof(inside), "%s/.", path);
	if (grant.real == NULL || (stat(inside, &grant.stat) < 0 && stat(grant.real, &grant.stat) < 0))
		fail("sandbox: %s", path);
	sandbox.grants[sandbox.count++] = grant;
}

static int parse(int argc, char **argv)
{
	int at = 2;

	if ((sandbox.grants = calloc((size_t)argc, sizeof(*sandbox.grants))) == NULL)
		fail("sandbox: memory");
	for (; at < argc && strcmp(argv[at], "--") != 0; at++) {
		const char *word = argv[at], *value = strchr(word, '=');

		if (strcmp(word, "network") == 0)
			sandbox.has_network = true;
		else if (strcmp(word, "unix-sockets") == 0)
			sandbox.has_unix_sockets = true;
		else if (strcmp(word, "signals") == 0)
			sandbox.has_signals = true;
		else if (strncmp(word, "host=", 5) == 0)
			sandbox.host = word + 5;
		else if (strncmp(word, "capabilities=", 13) == 0)
			sandbox.capabilities = (uint64_t)number_of(word + 13, "sandbox: capabilities");
		else if (value != NULL && value[1] == '/' && strchr("rwoth", word[0]) != NULL)
			add_grant(word[0], value + 1);
		else if (sscanf(word, "user=%u:%u", &sandbox.uid, &sandbox.gid) != 2)
			fail("sandbox: invalid option %s", word);
	}
	errno = 0;
	if (argc - at < 3)
		fail("usage: sandbox [OPTION ...] -- PATH NAME [ARGUMENT ...]");
	return at + 1;
}

/* Parents come first. Of two grants for one path, the one that writes comes last. */
static int by_depth(const void *first, const void *second)
{
	const struct grant *a = first, *b = second;
	int difference = (int)strlen(a->real) - (int)strlen(b->real);

	return difference != 0 ? difference : (a->kind != 'r') - (b->kind != 'r');
}

static void open_grant(struct grant *grant)
{
	mode_t mode = grant->stat.st_mode;
	uint64_t set = MOUNT_ATTR_NOSUID | (S_ISBLK(mode) || S_ISCHR(mode) ? 0 : MOUNT_ATTR_NODEV);

	/* Such as a file with credentials that only root may read. */
	grant->is_copy = grant->kind == 'r' && sandbox.uid != 0 && S_ISREG(mode) && (mode & S_IROTH) == 0;
	if (grant->is_copy)
		grant->fd = open(grant->real, O_RDONLY | O_CLOEXEC);
	else
		grant->fd = (int)syscall(SYS_open_tree, AT_FDCWD, grant->real, OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | AT_RECURSIVE);
	if (grant->fd < 0 || (!grant->is_copy && restrict_mount(grant->fd, "", set | (grant->kind == 'r' ? MOUNT_ATTR_RDONLY : 0)) < 0))
		fail("sandbox: open %s", grant->real);
	/* Since Linux 5.14. */
	if (grant->kind == 't' && restrict_mount(grant->fd, "", MOUNT_ATTR_NOSYMFOLLOW) < 0 && errno != EINVAL)
		fail("sandbox: forbid links in %s", grant->real);
}

static void enter_empty_root(void)
{
	/* Any directory would do for a moment. */
	if (mount_at("sandbox", "/proc", "tmpfs", MS_NOSUID | MS_NODEV, TMPFS_OPTIONS) < 0 || chdir("/proc") < 0 ||
	    syscall(SYS_pivot_root, ".", ".") < 0 || syscall(SYS_umount2, ".", DETACH) < 0 || chdir("/") < 0)
		fail("sandbox: change the root directory");
	if (mkdir("/tmp", 0) < 0 || chmod("/tmp", 01777) < 0)
		fail("sandbox: create /tmp");
}

static bool is_hidden(const char *path)
{
	for (const struct grant *grant = sandbox.grants; grant < sandbox.grants + sandbox.count; grant++) {
		size_t length = strlen(grant->real);

		if (grant->kind == 'h' && strncmp(path, grant->real, length) == 0 && path[length] == '/')
			return true;
	}
	return false;
}

static void restrict_host_root(void)
{
	FILE *mounts = setmntent("/proc/self/mounts", "re");
	struct mntent *mount;

	if (mounts == NULL)
		fail("sandbox: list mounts");
	/* A copy of a volume's mount keeps ZFS and LVM from removing it. This fails for those that went with their parent. */
	while ((mount = getmntent(mounts)) != NULL) {
		if (is_hidden(mount->mnt_dir))
			syscall(SYS_umount2, mount->mnt_dir, DETACH);
	}
	endmntent(mounts);
	if (restrict_mount(AT_FDCWD, "/", MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV | (strcmp(sandbox.host, "write") == 0 ? 0 : MOUNT_ATTR_RDONLY)) < 0)
		fail("sandbox: restrict the root directory");
	for (const struct grant *grant = sandbox.grants; grant < sandbox.grants + sandbox.count; grant++) {
		if (grant->kind == 'h' && !is_hidden(grant->real) && mount_at("hidden", grant->real, "tmpfs", MS_NOSUID | MS_NODEV, TMPFS_OPTIONS) < 0)
			fail("sandbox: hide %s", grant->real);
	}
}

/* Whatever is missing of the path is created in a tmpfs. The mount that follows reports a failure. */
static void make_place(const char *path, bool is_directory)
{
	char part[PATH_MAX];

	if (access(path, F_OK) == 0)
		return;
	for (const char *end = strchr(path + 1, '/'); end != NULL; end = strchr(end + 1, '/')) {
		snprintf(part, sizeof(part), "%.*s", (int)(end - path), path);
		mkdir(part, 0755);
	}
	if (is_directory)
		mkdir(path, 0755);
	else
		mknod(path, S_IFREG, 0);
}

static void attach_copy(const struct grant *grant)
{
	char path[] = "/.copy-XXXXXX";
	int copy = mkostemp(path, O_CLOEXEC);
	ssize_t count = -1;

	while (copy >= 0 && (count = sendfile(copy, grant->fd, NULL, 1 << 30)) > 0)
		;
	if (count < 0 || fchmod(copy, 0555) < 0 || close(copy) < 0 || mount_at(path, grant->real, NULL, MS_BIND, NULL) < 0)
		fail("sandbox: copy %s", grant->real);
}

static void attach(const struct grant *grant)
{
	make_place(grant->real, S_ISDIR(grant->stat.st_mode));
	if (grant->is_copy)
		attach_copy(grant);
	else if (syscall(SYS_move_mount, grant->fd, "", AT_FDCWD, grant->real, MOVE_MOUNT_F_EMPTY_PATH) < 0)
		fail("sandbox: mount %s", grant->real);
	if (grant->kind == 'o' && sandbox.uid != 0 && own_tree(grant->real, sandbox.uid, sandbox.gid) < 0)
		fail("sandbox: change the owner of %s", grant->real);
}

/* The program uses the path as it was given, and the links on its way may be missing here. */
static void attach_alias(const struct grant *grant)
{
	struct stat given, real;

	if (stat(grant->given, &given) == 0 && stat(grant->real, &real) == 0 && given.st_dev == real.st_dev && given.st_ino == real.st_ino)
		return;
	make_place(grant->given, S_ISDIR(grant->stat.st_mode));
	if (mount_at(grant->real, grant->given, NULL, MS_BIND | MS_REC, NULL) < 0)
		fail("sandbox: mount %s", grant->given);
}

static void confine_files(void)
{
	struct grant *end = sandbox.grants + sandbox.count;
	mode_t mask = umask(022);
	char cwd[PATH_MAX];

	if (getcwd(cwd, sizeof(cwd)) == NULL)
		strcpy(cwd, "/");
	/* Unmounts of the host still arrive. */
	if (unshare(CLONE_NEWNS) < 0 || mount_at(NULL, "/", NULL, MS_REC | MS_SLAVE, NULL) < 0)
		fail("sandbox: create a mount namespace");
	qsort(sandbox.grants, sandbox.count, sizeof(*end), by_depth);
	for (struct grant *grant = sandbox.grants; grant < end; grant++) {
		if (grant->kind != 'h')
			open_grant(grant);
	}
	if (sandbox.host == NULL)
		enter_empty_root();
	else
		restrict_host_root();
	for (int round = 0; round < 2; round++) {
		for (const struct grant *grant = sandbox.grants; grant < end; grant++) {
			if (grant->kind != 'h')
				(round == 0 ? attach : attach_alias)(grant);
		}
	}
	make_place(cwd, true);
	if (chdir(cwd) < 0 && chdir("/") < 0)
		fail("sandbox: change directory");
	umask(mask);
}

/* A program of root gets the bounding set when it starts, and that of a different user nothing. */
static void confine_user(void)
{
	struct __user_cap_header_struct header = { .version = _LINUX_CAPABILITY_VERSION_3 };
	struct __user_cap_data_struct data[2];
	pid_t parent = getppid();
	int death_signal = 0;

	for (int capability = 0; prctl(PR_CAPBSET_READ, capability) >= 0; capability++) {
		if ((sandbox.capabilities >> capability & 1) == 0 && prctl(PR_CAPBSET_DROP, capability) < 0)
			fail("sandbox: drop capability %d", capability);
	}
	if (syscall(SYS_capget, &header, data) < 0)
		fail("sandbox: read capabilities");
	data[0].inheritable = data[1].inheritable = 0;
	if (syscall(SYS_capset, &header, data) < 0 || prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) < 0)
		fail("sandbox: forbid new privileges");
	/* A change of user clears it. */
	prctl(PR_GET_PDEATHSIG, &death_signal);
	if (setgroups(0, NULL) < 0 || setresgid(sandbox.gid, sandbox.gid, sandbox.gid) < 0 || setresuid(sandbox.uid, sandbox.uid, sandbox.uid) < 0)
		fail("sandbox: become user %u", sandbox.uid);
	if (death_signal != 0 && (prctl(PR_SET_PDEATHSIG, death_signal) < 0 || getppid() != parent))
		fail("sandbox: stay with the parent");
}

/* User 0 needs no capability to signal the other processes of root. Landlock prevents that from Linux 6.12 on; older kernels refuse the rule. */
static void confine_signals(void)
{
	/* struct landlock_ruleset_attr with LANDLOCK_SCOPE_SIGNAL, which the headers of older systems lack. */
	const struct { uint64_t files, network, scopes; } rules = { .scopes = 1 << 1 };
	int ruleset = (int)syscall(SYS_landlock_create_ruleset, &rules, sizeof(rules), 0);

	if (ruleset < 0)
		return;
	if (syscall(SYS_landlock_restrict_self, ruleset, 0) < 0)
		fail("sandbox: confine signals");
	close(ruleset);
}

/* tar's status 1 is only a warning. */
static void exit_as_failed(void)
{
	_exit(125);
}

int command_sandbox(int argc, char **argv)
{
	int at;

	atexit(exit_as_failed);
	at = parse(argc, argv);
	confine_files();
	confine_user();
	if (!sandbox.has_signals)
		confine_signals();
	if (filter_calls((struct allowed_calls){ .network = sandbox.has_network,
						 .unix_sockets = sandbox.has_unix_sockets,
						 .special_files = sandbox.uid == 0,
						 .processes = true,
						 .ioctls = (sandbox.capabilities >> CAP_SYS_ADMIN & 1) == 0 }) < 0)
		fail("sandbox: filter system calls");
	execv(argv[at], argv + at + 1);
	fail("sandbox: start %s", argv[at]);
}

static uid_t owner;
static gid_t owner_group;

static int own_entry(const char *path, const struct stat *stat, int type __attribute__((unused)), struct FTW *place __attribute__((unused)))
{
	return stat->st_uid == owner || lchown(path, owner, owner_group) == 0 || errno == ENOENT ? 0 : -1;
}

int own_tree(const char *path, uid_t uid, gid_t gid)
{
	owner = uid;
	owner_group = gid;
	return nftw(path, own_entry, 64, FTW_PHYS | FTW_MOUNT | FTW_DEPTH);
}
