/*
 * What a container was started with. A guest controls its process 1, so the start hook looks at that process once: LXC has confined it by
 * then, and no code of the guest has run. That covers `raw.lxc` and the defaults of the distribution too.
 *
 * The record is the file `confinement` in the container's run directory. Containers outlive upgrades, so its lines never change:
 *
 *   PID START-TIME
 *   BOUNDING-SET NO-NEW-PRIVS HAS-USERS FILTER-INDEX IS-APPARMOR
 *   LABEL
 *   the lines of /proc/PID/cgroup
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "sidecar.h"

enum { CGROUPS_BYTES = 16384, RECORD_BYTES = CGROUPS_BYTES + LABEL_BYTES + 256 };

/* Returns 0 if the kernel has no such label. */
static ssize_t read_attribute(pid_t pid, const char *name, char label[LABEL_BYTES])
{
	char path[64];

	snprintf(path, sizeof(path), "/proc/%d/attr/%s", pid, name);
	if (read_whole_file(path, label, LABEL_BYTES) < 0) {
		label[0] = '\0';
		return errno == EINVAL || errno == ENOENT ? 0 : -1;
	}
	label[strcspn(label, "\n")] = '\0';
	return (ssize_t)strlen(label);
}

/* LXC may have asked for a label that begins with the next program. */
static int observe_label(struct confinement *confinement, pid_t pid)
{
	char *label = confinement->label, *mode;
	ssize_t length = read_attribute(pid, "apparmor/current", label);

	confinement->is_apparmor = length > 0;
	if (length == 0)
		length = read_attribute(pid, "exec", label);
	if (length == 0)
		length = read_attribute(pid, "current", label);
	if (length < 0)
		return -1;
	/* AppArmor ends a label with its mode, as in "name (enforce)". */
	mode = strrchr(label, '(');
	if (confinement->is_apparmor && mode != NULL && mode > label && mode[-1] == ' ' && label[length - 1] == ')')
		mode[-1] = '\0';
	if (strcmp(label, "unconfined") == 0)
		label[0] = '\0';
	return 0;
}

/* LXC's filter follows those that init has inherited from its monitor. */
static int observe_filter(struct confinement *confinement, pid_t pid)
{
	unsigned long long monitor, inherited, all;

	if (task_status_number(pid, "PPid:", 10, &monitor) < 0 || task_status_number(pid, "Seccomp_filters:", 10, &all) < 0 ||
	    task_status_number((pid_t)monitor, "Seccomp_filters:", 10, &inherited) < 0)
		return -1;
	confinement->filter_index = all > inherited ? (int)inherited : NO_FILTER;
	return 0;
}

static int observe(struct confinement *confinement, const struct task *init)
{
	unsigned long long bounding_set, no_new_privs;
	int namespaces = task_namespaces(init->pid);

	if (namespaces < 0 || task_status_number(init->pid, "CapBnd:", 16, &bounding_set) < 0 ||
	    task_status_number(init->pid, "NoNewPrivs:", 10, &no_new_privs) < 0)
		return -1;
	confinement->bounding_set = bounding_set;
	confinement->no_new_privs = no_new_privs != 0;
	confinement->has_users = (namespaces & CLONE_NEWUSER) != 0;
	if (observe_filter(confinement, init->pid) < 0 || observe_label(confinement, init->pid) < 0)
		return -1;
	/* The files of a process that has ended look like those of a kernel without labels. */
	return task_check(init);
}

/* The init of an application container gives these up by itself, after the hook. The daemon writes "BOUNDING-SET NO-NEW-PRIVS". */
static int read_limits(const char *run_dir, uint64_t *bounding_set, int *no_new_privs)
{
	char path[PATH_MAX], text[64];

	snprintf(path, sizeof(path), "%s/confinement.limits", run_dir);
	if (read_whole_file(path, text, sizeof(text)) < 0)
		return -1;
	errno = EINVAL;
	return sscanf(text, "%" SCNx64 " %d", bounding_set, no_new_privs) == 2 ? 0 : -1;
}

static int write_record(const struct confinement *confinement, const struct task *init, const char *run_dir)
{
	char path[PATH_MAX], cgroups[CGROUPS_BYTES], text[RECORD_BYTES];
	int length;

	snprintf(path, sizeof(path), "/proc/%d/cgroup", init->pid);
	if (read_whole_file(path, cgroups, sizeof(cgroups)) < 0)
		return -1;
	length = snprintf(text, sizeof(text), "%d %llu\n%" PRIx64 " %d %d %d %d\n%s\n%s", init->pid, init->start_time, confinement->bounding_set,
			  confinement->no_new_privs, confinement->has_users, confinement->filter_index, confinement->is_apparmor,
			  confinement->label, cgroups);
	snprintf(path, sizeof(path), "%s/confinement", run_dir);
	return replace_file(path, text, (size_t)length);
}

int confinement_record(const struct task *init, const char *run_dir)
{
	struct confinement confinement = { 0 };
	uint64_t bounding_set;
	int no_new_privs;

	if (read_limits(run_dir, &bounding_set, &no_new_privs) < 0 || observe(&confinement, init) < 0)
		return -1;
	confinement.bounding_set &= bounding_set;
	confinement.no_new_privs |= no_new_privs != 0;
	/* On a host that forbids tracing the container runs, and each command fails with this reason. */
	if (confinement_find_filter(&confinement, init, run_dir) < 0)
		complain("hook: read the system call filter: %s", strerror(errno));
	free(confinement.filter);
	return write_record(&confinement, init, run_dir);
}

/* Returns the text behind the first line. errno is ENOENT if this run of the container has no record. */
static char *read_record(const struct task *init, const char *run_dir, char text[RECORD_BYTES])
{
	char path[PATH_MAX], owner[64];
	int length = snprintf(owner, sizeof(owner), "%d %llu\n", init->pid, init->start_time);

	errno = ENOENT;
	if (run_dir == NULL)
		return NULL;
	snprintf(path, sizeof(path), "%s/confinement", run_dir);
	if (read_whole_file(path, text, RECORD_BYTES) < 0)
		return NULL;
	errno = ENOENT;
	return strncmp(text, owner, (size_t)length) == 0 ? text + length : NULL;
}

static int parse(struct confinement *confinement, char *rest)
{
	const char *numbers = strsep(&rest, "\n"), *label = strsep(&rest, "\n");
	int no_new_privs, has_users, is_apparmor;

	errno = EINVAL;
	if (rest == NULL || strlen(label) >= LABEL_BYTES ||
	    sscanf(numbers, "%" SCNx64 " %d %d %d %d", &confinement->bounding_set, &no_new_privs, &has_users, &confinement->filter_index,
		   &is_apparmor) != 5)
		return -1;
	confinement->no_new_privs = no_new_privs != 0;
	confinement->has_users = has_users != 0;
	confinement->is_apparmor = is_apparmor != 0;
	strcpy(confinement->label, label);
	return 0;
}

/* The administrator can unload a profile, which leaves the container's processes unconfined. No command could enter it any more. */
static int follow_unloaded_profile(struct confinement *confinement, const struct task *init)
{
	struct confinement now;

	if (!confinement->is_apparmor || confinement->label[0] == '\0')
		return 0;
	if (observe_label(&now, init->pid) < 0 || task_check(init) < 0)
		return -1;
	/* Of a stack, only the part in the container's own policy namespace is left. */
	if (now.is_apparmor && (now.label[0] == '\0' || now.label[0] == ':' || strncmp(now.label, "unconfined//&:", 14) == 0))
		strcpy(confinement->label, now.label);
	return 0;
}

int confinement_load(struct confinement *confinement, const struct task *init, const char *run_dir)
{
	char text[RECORD_BYTES], *record = read_record(init, run_dir, text);

	*confinement = (struct confinement){ .label_fd = -1, .supervisor = -1 };
	return record == NULL || parse(confinement, record) < 0 ? -1 : follow_unloaded_profile(confinement, init);
}

int confinement_cgroups(const struct task *init, const char *run_dir, char *cgroups, size_t size)
{
	char path[64], text[RECORD_BYTES], *rest = read_record(init, run_dir, text);

	strsep(&rest, "\n");
	strsep(&rest, "\n");
	if (rest != NULL && strlen(rest) < size) {
		strcpy(cgroups, rest);
		return 0;
	}
	/* The fence must also freeze a container that has no record. */
	snprintf(path, sizeof(path), "/proc/%d/cgroup", init->pid);
	return read_whole_file(path, cgroups, size) < 0 ? -1 : 0;
}
