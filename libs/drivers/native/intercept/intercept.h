/* System call interception: see docs/decisions/0046-system-call-interception.md. */
#ifndef INTERCEPT_H
#define INTERCEPT_H

#include <limits.h>
#include <linux/bpf.h>
#include <linux/capability.h>
#include <linux/limits.h>
#include <linux/seccomp.h>

#include "sidecar.h"

#define COUNT_OF(array) (sizeof(array) / sizeof((array)[0]))
#define CAPABILITY(number) (1ull << (number))

/* The result of a call is a value, a negative errno, or this: the kernel runs it with the caller's own rights. */
#define LEAVE_TO_KERNEL LONG_MIN

/* --- intercept-request.c: everything that parses a guest's data. It has no side effects. --- */

enum call_kind { CALL_OTHER, CALL_MKNOD, CALL_SETXATTR, CALL_MOUNT, CALL_BPF_LOAD, CALL_BPF_ATTACH, CALL_SCHEDULER, CALL_PRIVILEGE, CALL_SYSINFO };

/* Our copy of the arguments. The caller's memory is not read a second time. */
struct request {
	bool is_32_bit;
	/* The directory that the call is about. `from` is AT_FDCWD or a descriptor of the caller. */
	struct {
		int from;
		bool follows_link;
		char path[PATH_MAX];
	} place;
	union {
		struct {
			char name[NAME_MAX + 1];
			mode_t mode;
			uint32_t device;
		} node;
		int xattr_flags;
		/* A new mode, or with a name an attribute that has the size of a file capability. */
		struct {
			mode_t mode;
			char name[XATTR_NAME_MAX + 1], value[XATTR_CAPS_SZ_3];
			uint32_t size;
			int flags;
		} privilege;
		struct {
			char type[64], source[PATH_MAX], target[PATH_MAX], options[4096];
			bool has_source;
			uint32_t flags;
		} mount;
		struct {
			char name[BPF_OBJ_NAME_LEN];
			uint32_t count;
			struct bpf_insn instructions[BPF_MAXINSNS];
		} program;
		struct {
			int command, cgroup, program, replaced;
			uint32_t flags;
		} attach;
		struct {
			int pid, policy, priority;
		} scheduler;
		uint64_t sysinfo_address;
	};
};

/* Looks at the registers only. */
enum call_kind request_kind(const struct seccomp_data *data);
/* `request` must be zeroed, `memory` is /proc/PID/mem. Returns false for arguments that get no help. */
bool request_copy(struct request *request, const struct seccomp_data *data, int memory);
/* Cuts the next "KEY[=VALUE]" off a list of mount options. `value` is NULL for a flag. */
bool option_next(char **list, char **key, char **value);

/* As the host sees them. IDs are real, effective, saved and for files. */
struct credentials {
	uid_t uids[4];
	gid_t gids[4];
	size_t group_count;
	mode_t umask;
	uint64_t effective, bounding;
	pid_t process;
	/* The number of the thread in its own PID namespace. */
	pid_t inner_thread;
	gid_t groups[NGROUPS_MAX];
};
/* `status` is the text of /proc/PID/status. */
bool credentials_parse(struct credentials *credentials, const char *status);
/* Whether the policy has the line "WORD", "WORD NAME" or "WORD NAME VALUE". `name` and `value` may be NULL. */
bool policy_has(const char *policy, const char *word, const char *name, char value[PATH_MAX]);

/* --- intercept-call.c: the worker of one call. --- */

struct container {
	const char *run_dir;
	struct task init;
	unsigned long long started_at;
	int user_namespace;
	/* As for cgroup_join. Ends with NULL. */
	char **cgroups;
};

struct notice {
	int listener;
	struct seccomp_notif data;
};

/* A success that did not reach its caller, because a signal interrupted the call. The repeated call gets it. */
struct undelivered {
	uint64_t digest;
	long result;
	/* In milliseconds of CLOCK_MONOTONIC; 0 when there is no result. */
	long long expires_at;
};

/* In memory that the worker shares with its steps, as it does its descriptors. */
struct call {
	const struct container *container;
	const struct notice *notice;
	const char *policy;
	/* Of the calling thread: /proc/PID, its memory, and where its paths begin. */
	int proc, memory, mount_namespace, root, cwd, start;
	/* What one step leaves to the next. */
	int directory, source, context, tree;
	long step_result;
	struct request request;
	struct credentials caller;
};

long long monotonic_ms(void);
bool notice_is_pending(const struct notice *notice);
/* Returns false if the caller no longer waits. */
bool notice_answer(const struct notice *notice, long result);
void call_serve(const struct container *container, const struct notice *notice, struct undelivered *undelivered);

/* --- intercept-step.c: parts of a call that run in a process with fewer rights. --- */

typedef long step(struct call *call);
/* `returned`, or the negative errno if it is negative. */
long or_errno(long returned);
/* In the caller's user and mount namespace and root directory, with its IDs and capabilities, and `added` in that namespace. */
long step_as_caller(struct call *call, uint64_t added, step *work);
/* With the caller's IDs, and exactly these capabilities of the host. Such a step must not follow the caller's paths unconfined. */
long step_with_host_capabilities(struct call *call, uint64_t capabilities, step *work);
/* These return -1 and set errno. Only the worker itself can join a namespace by its name in /proc/PID/ns. */
int join_namespace(const struct call *call, const char *name);
int enter_callers_root(const struct call *call);
/* Makes this process what step_as_caller makes its step. */
int become_caller(const struct call *call, uint64_t added);
int keep_capabilities(uint64_t capabilities);
/* Opens `request.place` in a step as the caller. */
int open_place(const struct call *call, int flags);

/* --- The calls. Each returns its result. --- */

step emulate_mknod, emulate_setxattr, emulate_mount, emulate_bpf_load, emulate_bpf_attach, emulate_scheduler, emulate_sysinfo;
step emulate_privilege;
/* Whether the container was started with `guardRules`. */
bool guards_privileges(const struct container *container);
long mount_by_fuse(struct call *call, const char *program);

#endif
