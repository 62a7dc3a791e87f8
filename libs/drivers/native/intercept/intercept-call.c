/*
 * The worker of one intercepted call: decides whether the caller gets help, and answers.
 *
 * The caller can end at any moment, and a different process can get its number. So everything of it is opened through one descriptor of
 * /proc/PID, and the notification is checked after the last read.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "intercept.h"

/* How long the result of an interrupted call waits for the repeated call. */
#define UNDELIVERED_MS 1000

/* The word in the policy, and what the caller needs in the user namespace of the container. */
static const struct {
	const char *word;
	uint64_t needed;
	step *emulate;
} KINDS[] = {
	[CALL_MKNOD] = { "mknod", CAPABILITY(CAP_MKNOD), emulate_mknod },
	[CALL_SETXATTR] = { "setxattr", CAPABILITY(CAP_SYS_ADMIN), emulate_setxattr },
	[CALL_MOUNT] = { "mount", CAPABILITY(CAP_SYS_ADMIN), emulate_mount },
	[CALL_BPF_LOAD] = { "bpf", CAPABILITY(CAP_SYS_ADMIN), emulate_bpf_load },
	[CALL_BPF_ATTACH] = { "bpf", CAPABILITY(CAP_SYS_ADMIN), emulate_bpf_attach },
	[CALL_SCHEDULER] = { "sched_setscheduler", CAPABILITY(CAP_SYS_NICE), emulate_scheduler },
	[CALL_PRIVILEGE] = { NULL, 0, emulate_privilege },
	[CALL_SYSINFO] = { "sysinfo", 0, emulate_sysinfo },
};

long long monotonic_ms(void)
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC, &now);
	return now.tv_sec * 1000LL + now.tv_nsec / 1000000;
}

bool notice_is_pending(const struct notice *notice)
{
	return ioctl(notice->listener, SECCOMP_IOCTL_NOTIF_ID_VALID, &notice->data.id) == 0;
}

bool notice_answer(const struct notice *notice, long result)
{
	struct seccomp_notif_resp answer = { .id = notice->data.id };
	int sent;

	if (result == LEAVE_TO_KERNEL)
		answer.flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE;
	else if (result < 0)
		answer.error = (int)result;
	else
		answer.val = result;
	do
		sent = ioctl(notice->listener, SECCOMP_IOCTL_NOTIF_SEND, &answer);
	while (sent < 0 && errno == EINTR);
	return sent == 0;
}

/* Read for each call, so that a change holds at once. Without a policy nothing is allowed. */
static const char *read_policy(const struct container *container)
{
	static char policy[65536];
	char path[PATH_MAX];

	snprintf(path, sizeof(path), "%s/intercept.policy", container->run_dir);
	return read_whole_file(path, policy, sizeof(policy)) < 0 ? "" : policy;
}

/* Any user can create a nested user namespace and have every capability in it. Those do not count. */
static bool has_capabilities(struct call *call, uint64_t needed)
{
	/* Room for the most groups that a process can have. */
	static char status[NGROUPS_MAX * 11 + 16384];
	struct stat ours, theirs;
	char path[64];

	if (fstat(call->container->user_namespace, &ours) < 0 || fstatat(call->proc, "ns/user", &theirs, 0) < 0)
		return false;
	if (ours.st_dev != theirs.st_dev || ours.st_ino != theirs.st_ino)
		return false;
	snprintf(path, sizeof(path), "/proc/self/fd/%d/status", call->proc);
	return read_whole_file(path, status, sizeof(status)) >= 0 && credentials_parse(&call->caller, status) &&
	       (call->caller.effective & needed) == needed;
}

static bool open_directories(struct call *call)
{
	char name[32];

	call->mount_namespace = openat(call->proc, "ns/mnt", O_RDONLY | O_CLOEXEC);
	call->root = openat(call->proc, "root", O_PATH | O_CLOEXEC);
	call->start = call->cwd = openat(call->proc, "cwd", O_PATH | O_CLOEXEC);
	if (call->request.place.path[0] != '/' && call->request.place.from != AT_FDCWD) {
		snprintf(name, sizeof(name), "fd/%d", call->request.place.from);
		call->start = openat(call->proc, name, O_PATH | O_CLOEXEC);
	}
	return call->mount_namespace >= 0 && call->root >= 0 && call->cwd >= 0 && call->start >= 0;
}

static bool is_asked_for(const struct call *call, enum call_kind kind)
{
	if (kind == CALL_PRIVILEGE)
		return guards_privileges(call->container);
	return kind != CALL_OTHER && policy_has(call->policy, KINDS[kind].word, NULL, NULL);
}

static bool gets_help(struct call *call, enum call_kind kind)
{
	char path[32];

	if (!is_asked_for(call, kind))
		return false;
	snprintf(path, sizeof(path), "/proc/%u", call->notice->data.pid);
	call->proc = open(path, O_PATH | O_DIRECTORY | O_CLOEXEC);
	if (call->proc < 0 || !notice_is_pending(call->notice))
		return false;
	if (kind != CALL_SYSINFO && !has_capabilities(call, KINDS[kind].needed))
		return false;
	call->memory = openat(call->proc, "mem", (kind == CALL_SYSINFO ? O_WRONLY : O_RDONLY) | O_CLOEXEC);
	if (call->memory < 0 || !request_copy(&call->request, &call->notice->data.data, call->memory))
		return false;
	return (call->request.place.path[0] == '\0' || open_directories(call)) && notice_is_pending(call->notice);
}

/* FNV-1a of the registers and the copied arguments. */
static uint64_t digest_of(const struct call *call)
{
	const unsigned char *parts[] = { (const void *)&call->notice->data.data, (const void *)&call->request };
	const size_t sizes[] = { sizeof(call->notice->data.data), sizeof(call->request) };
	uint64_t digest = 0xcbf29ce484222325u;

	for (size_t part = 0; part < COUNT_OF(parts); part++) {
		for (size_t i = 0; i < sizes[part]; i++)
			digest = (digest ^ parts[part][i]) * 0x100000001b3u;
	}
	return digest;
}

void call_serve(const struct container *container, const struct notice *notice, struct undelivered *undelivered)
{
	enum call_kind kind = request_kind(&notice->data.data);
	struct call *call = mmap(NULL, sizeof(*call), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	long result = LEAVE_TO_KERNEL;

	if (call == MAP_FAILED)
		_exit(1);
	call->container = container;
	call->notice = notice;
	call->policy = read_policy(container);
	if (gets_help(call, kind)) {
		bool is_repeated = undelivered->expires_at > monotonic_ms() && undelivered->digest == digest_of(call);

		result = is_repeated ? undelivered->result : KINDS[kind].emulate(call);
	}
	/* The kernel lets the holder of a program attach it to any cgroup, and would read arguments that may have changed since our check. */
	if (result == LEAVE_TO_KERNEL && kind == CALL_BPF_ATTACH && !policy_has(call->policy, "bpf-token", NULL, NULL))
		result = -EPERM;
	if (result == LEAVE_TO_KERNEL && kind == CALL_PRIVILEGE && guards_privileges(container))
		result = -EPERM;
	/* Our descriptors would make the caller's next umount() fail. */
	syscall(SYS_close_range, 3, notice->listener - 1, 0);
	syscall(SYS_close_range, notice->listener + 1, ~0U, 0);
	if (notice_answer(notice, result))
		undelivered->expires_at = 0;
	else if (result >= 0 && kind != CALL_SYSINFO)
		*undelivered = (struct undelivered){ digest_of(call), result, monotonic_ms() + UNDELIVERED_MS };
}
