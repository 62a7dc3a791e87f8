/* Freezes, thaws and kills a guest. None of these calls waits for it. */
#define _GNU_SOURCE
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "fence.h"

/* A guest can nest cgroups without a limit. */
#define DEPTH_MAX 32

struct freezer {
	char path[PATH_MAX];
	bool is_v1;
	/* LXC made this cgroup for the container, so it has all of its processes and no others. */
	bool is_whole_container;
};

bool guest_open(struct guest *guest, const char *run_dir, const char *key)
{
	char record[128];
	unsigned long long start;
	int pid, monitor;

	if (!guest_file(run_dir, key, "init", record, sizeof(record)) || sscanf(record, "%d %llu %d", &pid, &start, &monitor) != 3)
		return false;
	*guest = (struct guest){ .run_dir = run_dir, .key = key, .is_container = pid != monitor };
	return task_open(&guest->init, pid, start) >= 0;
}

static bool freezer_find(struct freezer *freezer, const struct guest *guest)
{
	/* Room for the longest path in each of 16 hierarchies. */
	char groups[16 * (PATH_MAX + 64)], *group, *payload;

	snprintf(freezer->path, sizeof(freezer->path), "%s/%s", guest->run_dir, guest->key);
	if (confinement_cgroups(&guest->init, freezer->path, groups, sizeof(groups)) < 0)
		return false;
	/* A guest chooses the names of its own cgroups, so only the host says which version has the freezer. */
	freezer->is_v1 = access("/sys/fs/cgroup/freezer/tasks", F_OK) == 0;
	for (char *rest = groups; (group = strsep(&rest, "\n")) != NULL;) {
		const char *controller = freezer->is_v1 ? ":freezer:" : "::";

		group += strspn(group, "0123456789");
		if (strncmp(group, controller, strlen(controller)) != 0)
			continue;
		group += strlen(controller);
		/* The first process may be in a group below that of the container. */
		if ((payload = strstr(group, "/lxc.payload.")) != NULL)
			payload[1 + strcspn(payload + 1, "/")] = '\0';
		freezer->is_whole_container = payload != NULL;
		snprintf(freezer->path, sizeof(freezer->path),
			 freezer->is_v1 ? "/sys/fs/cgroup/freezer%s/freezer.state" : "/sys/fs/cgroup%s/cgroup.freeze", group);
		return true;
	}
	return false;
}

static bool freezer_set(const struct freezer *freezer, bool is_frozen)
{
	const char *state = freezer->is_v1 ? (is_frozen ? "FROZEN" : "THAWED") : (is_frozen ? "1" : "0");
	int fd = open(freezer->path, O_WRONLY | O_CLOEXEC);
	bool is_set = fd >= 0 && write_all(fd, state, strlen(state)) >= 0;

	if (fd >= 0)
		close(fd);
	return is_set;
}

static bool send_signal(const struct guest *guest, int number)
{
	return syscall(SYS_pidfd_send_signal, guest->init.pidfd, number, NULL, 0) == 0 || errno == ESRCH;
}

/* A process that waits in the kernel freezes before it runs any code of its own again, so the request is as final as SIGKILL. */
bool guest_set_frozen(const struct guest *guest, bool is_frozen)
{
	struct freezer freezer;

	if (!guest->is_container)
		return send_signal(guest, is_frozen ? SIGSTOP : SIGCONT);
	return freezer_find(&freezer, guest) && freezer.is_whole_container && freezer_set(&freezer, is_frozen);
}

/* Kills the processes of a frozen cgroup and of those below it, and closes `group`. */
static void kill_tree(int group, int depth)
{
	FILE *procs = fdopen(openat(group, "cgroup.procs", O_RDONLY | O_CLOEXEC), "r");
	DIR *dir = fdopendir(group);
	struct dirent *entry;
	int pid;

	while (procs != NULL && fscanf(procs, "%d", &pid) == 1) {
		if (pid > 0)
			kill(pid, SIGKILL);
	}
	if (procs != NULL)
		fclose(procs);
	if (dir == NULL)
		return;
	while (depth < DEPTH_MAX && (entry = readdir(dir)) != NULL) {
		if (entry->d_type == DT_DIR && strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0)
			kill_tree(openat(group, entry->d_name, O_RDONLY | O_DIRECTORY | O_CLOEXEC), depth + 1);
	}
	closedir(dir);
}

/* The kernel ends all processes of a container with its first, but the others run until that one has ended. */
void guest_kill(const struct guest *guest)
{
	struct freezer freezer;
	/* Before the kill, after which the process may be gone. */
	bool has_freezer = guest->is_container && freezer_find(&freezer, guest);

	if (!send_signal(guest, SIGKILL))
		complain("fence: kill %s: %s", guest->key, strerror(errno));
	if (has_freezer && freezer.is_whole_container && freezer_set(&freezer, true))
		kill_tree(open(dirname(strdupa(freezer.path)), O_RDONLY | O_DIRECTORY | O_CLOEXEC), 0);
	/* cgroup v1 delivers even SIGKILL only to thawed processes. On cgroup v2, helpers in the container's group would stay frozen. */
	if (has_freezer)
		freezer_set(&freezer, false);
}
