/*
 * files PID START-TIME ROOT [read-only | no-set-id | cgroups CGROUP...]
 *
 * Serves a container's tree as SFTP version 3 on descriptor 3, a socket. Of a running container (PID is not 0) the
 * tree is the one its processes see, with their user ids; of a stopped one it is ROOT, whose ids on disk are the
 * container's. Either way the tree is our root directory, so no link in it, however hostile, leads out.
 * Requests that write run in the CGROUPs of a running container: see sftp-writer.c. INCUS_RUN_DIR names its run directory.
 * With INCUS_CLIENT_SOCKET, requests come straight from that socket of the daemon. Our first byte, "y" or "n", says whether we got it.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <linux/capability.h>
#include <linux/mount.h>
#include <sched.h>
#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "sftp.h"
#include "sidecar.h"

#define STREAM_FD 3

static void prepare_writer(const struct task *init, char **groups)
{
	struct writer_place place = { .events = -1, .init = init->pidfd };
	int score = open("/proc/self/oom_score_adj", O_WRONLY | O_CLOEXEC);
	char path[4096];

	/* The kernel kills the writer before any process of the container. */
	if (score < 0 || write_all(score, "1000", 4) < 0)
		fail("raise the OOM score");
	close(score);
	for (; *groups != NULL; groups++) {
		errno = E2BIG;
		if (place.group_count == sizeof(place.groups) / sizeof(place.groups[0]))
			fail("open cgroup %s", *groups);
		if ((place.groups[place.group_count++] = cgroup_open(*groups)) < 0)
			fail("open cgroup %s", *groups);
		if (strncmp(*groups, "unified:", 8) != 0)
			continue;
		snprintf(path, sizeof(path), "%s/cgroup.events", *groups + 8);
		if ((place.events = open(path, O_RDONLY | O_CLOEXEC)) < 0)
			fail("open %s", path);
	}
	if (writer_prepare(&place) < 0)
		fail("prepare the writer");
}

/* Returns the file through which we take the container's AppArmor label, or -1 if it has none of its own. */
static int open_profile(const struct confinement *confinement)
{
	char own[LABEL_BYTES];
	size_t length = strlen(confinement->label);
	int fd;

	if (!confinement->is_apparmor || length == 0)
		return -1;
	if (read_whole_file("/proc/self/attr/apparmor/current", own, sizeof(own)) < 0)
		fail("read own security label");
	if (strncmp(own, confinement->label, length) == 0 && strncmp(own + length, " (", 2) == 0)
		return -1;
	fd = open("/proc/self/attr/apparmor/current", O_WRONLY | O_CLOEXEC);
	if (fd < 0)
		fail("open security label");
	return fd;
}

static void enter_running(pid_t pid, unsigned long long start_time, char **groups, char **argv)
{
	struct task task;
	struct confinement confinement;
	int namespaces, profile;

	if (task_open(&task, pid, start_time) < 0)
		fail("instance is not running");
	namespaces = task_namespaces(pid);
	if (namespaces < 0 || (namespaces & CLONE_NEWNS) == 0)
		fail("instance is not running");
	if (confinement_load(&confinement, &task, getenv("INCUS_RUN_DIR")) < 0)
		fail("read confinement of the instance");
	if (!confinement.has_users)
		become_memory_copy(argv);
	if (groups != NULL)
		prepare_writer(&task, groups);
	/* This process runs no code of the guest, so a full quota of keys need not stop a transfer. */
	if (leave_session_keyring() < 0 && errno != EDQUOT)
		fail(KEYRING_STEP);
	profile = open_profile(&confinement);
	task_join(&task, namespaces & (CLONE_NEWUSER | CLONE_NEWNS), 0, 0);
	if (chdir("/") < 0)
		fail("enter root");
	if (profile >= 0 && (dprintf(profile, "changeprofile %s", confinement.label) < 0 || close(profile) < 0))
		fail("apply security label");
}

/*
 * The tree as a mount of its own that exists nowhere but here: device nodes in it, which an image may bring, open
 * nothing. The descriptor stays open because the mount goes with it.
 */
static void enter_stopped(const char *root, bool read_only)
{
	struct mount_attr attributes = { .attr_set = MOUNT_ATTR_NODEV | MOUNT_ATTR_NOSUID | MOUNT_ATTR_NOEXEC };
	int tree;

	if (read_only)
		attributes.attr_set |= MOUNT_ATTR_RDONLY;
	tree = (int)syscall(SYS_open_tree, AT_FDCWD, root, OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | AT_SYMLINK_NOFOLLOW);
	if (tree < 0)
		fail("open root file system");
	if (syscall(SYS_mount_setattr, tree, "", AT_EMPTY_PATH, &attributes, sizeof(attributes)) < 0)
		fail("restrict root file system");
	if (fchdir(tree) < 0 || chroot(".") < 0)
		fail("enter root file system");
}

/* Root over files, and over nothing else. */
static void drop_capabilities(void)
{
	static const int kept[] = { CAP_CHOWN, CAP_DAC_OVERRIDE, CAP_DAC_READ_SEARCH, CAP_FOWNER, CAP_FSETID };
	struct __user_cap_header_struct header = { .version = _LINUX_CAPABILITY_VERSION_3 };
	struct __user_cap_data_struct data[2] = { 0 };

	for (size_t i = 0; i < sizeof(kept) / sizeof(kept[0]); i++)
		data[kept[i] / 32].permitted |= 1U << (kept[i] % 32);
	data[0].effective = data[0].permitted;
	data[1].effective = data[1].permitted;
	if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) < 0 || syscall(SYS_capset, &header, data) < 0)
		fail("drop capabilities");
}

int command_files(int argc, char **argv)
{
	struct rlimit files = { .rlim_cur = 1024, .rlim_max = 1024 };
	bool read_only, no_set_id;
	char **groups = argc > 6 && strcmp(argv[5], "cgroups") == 0 ? argv + 6 : NULL;
	const char *lent = getenv("INCUS_CLIENT_SOCKET");
	int descriptors, client;
	pid_t pid;

	errno = 0;
	read_only = argc == 6 && strcmp(argv[5], "read-only") == 0;
	no_set_id = argc == 6 && strcmp(argv[5], "no-set-id") == 0;
	if (argc != 5 && !read_only && !no_set_id && groups == NULL)
		fail("usage: files PID START-TIME ROOT [read-only | no-set-id | cgroups CGROUP...]");
	if (no_set_id)
		settable_modes = 01777;
	if (prctl(PR_SET_DUMPABLE, 0) < 0 || syscall(SYS_close_range, STREAM_FD + 1, ~0U, 0) < 0)
		fail("hide descriptors and memory from the instance");
	signal(SIGPIPE, SIG_IGN);
	pid = (pid_t)number_of(argv[2], "pid");
	/* Before the root changes: afterwards this /proc is out of reach, and the instance's own is not to be trusted. */
	descriptors = open("/proc", O_PATH | O_DIRECTORY | O_CLOEXEC);
	if (descriptors < 0)
		fail("open /proc");
	client = lent == NULL ? -1 : borrow_socket(lent);
	if (pid != 0)
		enter_running(pid, strtoull(argv[3], NULL, 10), groups, argv);
	else
		enter_stopped(argv[4], read_only);
	if (dup2(client >= 0 ? client : STREAM_FD, STDIN_FILENO) < 0 || dup2(STREAM_FD, STDOUT_FILENO) < 0)
		fail("no stream");
	if (lent != NULL && write_all(STDOUT_FILENO, client >= 0 ? "y" : "n", 1) < 0)
		fail("no stream");
	close(client);
	close(STREAM_FD);
	umask(0);
	setrlimit(RLIMIT_NOFILE, &files);
	drop_capabilities();
	return sftp_serve(descriptors, pid != 0 && groups != NULL ? writer_answer : sftp_answer);
}
