/* Copies and checks the arguments of intercepted calls. All of it is hostile input; test/fuzz/fuzz-intercept.c feeds it. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <linux/audit.h>
#include <linux/mount.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "intercept.h"

enum name { MKNOD, MKNODAT, SETXATTR, LSETXATTR, FSETXATTR, MOUNT, BPF, SCHED_SETSCHEDULER, SYSINFO, CHMOD, FCHMOD, FCHMODAT, UNKNOWN };

/* The calls of x32 have other numbers, and get no help. */
static const struct {
	uint32_t architecture;
	int numbers[UNKNOWN];
} NUMBERS[] = {
	{ AUDIT_ARCH_X86_64, { 133, 259, 188, 189, 190, 165, 321, 144, 99, 90, 91, 268 } },
	{ AUDIT_ARCH_I386, { 14, 297, 226, 227, 228, 21, 357, 156, 116, 15, 94, 306 } },
	{ AUDIT_ARCH_AARCH64, { -1, 33, 5, 6, 7, 40, 280, 119, 179, -1, 52, 53 } },
	{ AUDIT_ARCH_ARM, { 14, 324, 226, 227, 228, 21, 386, 156, 116, 15, 94, 333 } },
};

/* null, zero, full, random, urandom and tty. Not 5:1, which is the console of the host. The kernel itself allows whiteouts. */
static const uint32_t HARMLESS_DEVICES[] = { 0x103, 0x105, 0x107, 0x108, 0x109, 0x500 };

/* With one of these, mount() creates no file system. */
#define MOUNT_CHANGES (MS_REMOUNT | MS_BIND | MS_MOVE | MS_UNBINDABLE | MS_PRIVATE | MS_SLAVE | MS_SHARED)

#define X32_CALL 0x40000000

static enum name name_of(const struct seccomp_data *data)
{
	for (size_t i = 0; i < COUNT_OF(NUMBERS) && data->nr >= 0; i++) {
		for (enum name name = 0; name < UNKNOWN && NUMBERS[i].architecture == data->arch; name++) {
			if (NUMBERS[i].numbers[name] == data->nr)
				return name;
		}
	}
	return UNKNOWN;
}

static bool is_32_bit(const struct seccomp_data *data)
{
	return (data->arch & __AUDIT_ARCH_64BIT) == 0;
}

/* The kernel ignores the upper half of a 32-bit caller's registers, and the top byte of an address on arm64. */
static uint64_t address_of(const struct seccomp_data *data, int index)
{
	if (is_32_bit(data))
		return (uint32_t)data->args[index];
	return data->arch == AUDIT_ARCH_AARCH64 ? data->args[index] << 8 >> 8 : data->args[index];
}

static bool is_harmless_device(uint64_t mode, uint64_t device)
{
	for (size_t i = 0; i < COUNT_OF(HARMLESS_DEVICES); i++) {
		if ((uint32_t)device == HARMLESS_DEVICES[i])
			return S_ISCHR(mode);
	}
	return false;
}

/* Old programs put a magic number into the upper half. */
static uint32_t mount_flags(const struct seccomp_data *data)
{
	uint32_t flags = (uint32_t)data->args[3];

	return (flags & MS_MGC_MSK) == MS_MGC_VAL ? flags & ~MS_MGC_MSK : flags;
}

static enum call_kind bpf_kind(int command)
{
	if (command == BPF_PROG_LOAD)
		return CALL_BPF_LOAD;
	return command == BPF_PROG_ATTACH || command == BPF_PROG_DETACH || command == BPF_LINK_CREATE ? CALL_BPF_ATTACH : CALL_OTHER;
}

static enum call_kind xattr_kind(uint64_t size)
{
	if (size == XATTR_CAPS_SZ_2 || size == XATTR_CAPS_SZ_3)
		return CALL_PRIVILEGE;
	return size == 1 ? CALL_SETXATTR : CALL_OTHER;
}

static mode_t new_mode(const struct seccomp_data *data)
{
	return (mode_t)(data->args[name_of(data) == FCHMODAT ? 2 : 1] & 07777);
}

enum call_kind request_kind(const struct seccomp_data *data)
{
	switch (name_of(data)) {
	case MKNOD:
		return is_harmless_device(data->args[1], data->args[2]) ? CALL_MKNOD : CALL_OTHER;
	case MKNODAT:
		return is_harmless_device(data->args[2], data->args[3]) ? CALL_MKNOD : CALL_OTHER;
	case SETXATTR:
	case LSETXATTR:
	case FSETXATTR:
		return xattr_kind(is_32_bit(data) ? (uint32_t)data->args[3] : data->args[3]);
	case CHMOD:
	case FCHMOD:
	case FCHMODAT:
		return (new_mode(data) & (S_ISUID | S_ISGID)) != 0 ? CALL_PRIVILEGE : CALL_OTHER;
	case MOUNT:
		return (mount_flags(data) & MOUNT_CHANGES) == 0 ? CALL_MOUNT : CALL_OTHER;
	case BPF:
		return bpf_kind((int)data->args[0]);
	case SCHED_SETSCHEDULER:
		return (int)data->args[0] >= 0 ? CALL_SCHEDULER : CALL_OTHER;
	case SYSINFO:
		return CALL_SYSINFO;
	default:
		/* It may be one of those that must not reach the kernel. */
		return data->arch == AUDIT_ARCH_X86_64 && (data->nr & X32_CALL) != 0 ? CALL_PRIVILEGE : CALL_OTHER;
	}
}

static bool copy_bytes(int memory, uint64_t address, void *to, size_t size)
{
	return pread(memory, to, size, (off_t)address) == (ssize_t)size;
}

/* Page by page, so that nothing beyond the end of the text is touched. */
static bool copy_text(int memory, uint64_t address, char *to, size_t size)
{
	for (size_t used = 0, part; used < size; used += part) {
		char *end;

		part = 4096 - (address + used) % 4096;
		if (part > size - used)
			part = size - used;
		if (!copy_bytes(memory, address + used, to + used, part))
			return false;
		end = memchr(to + used, '\0', part);
		if (end != NULL) {
			/* What follows must not make two equal requests differ. */
			memset(end, 0, (size_t)(to + used + part - end));
			return true;
		}
	}
	return false;
}

/* /proc/self means nothing to the process that follows the path for the caller. So such a path begins at the descriptor that it names. */
static void begin_at_descriptor(struct request *request)
{
	static const char *const prefixes[] = { "/proc/self/fd/", "/proc/thread-self/fd/" };
	char *path = request->place.path;

	for (size_t i = 0; i < COUNT_OF(prefixes); i++) {
		char *rest = path + strlen(prefixes[i]);
		size_t digits = strncmp(path, prefixes[i], strlen(prefixes[i])) == 0 ? strspn(rest, "0123456789") : 0;

		if (digits == 0 || digits > 9 || (rest[digits] != '/' && rest[digits] != '\0'))
			continue;
		request->place.from = atoi(rest);
		path[0] = '.';
		memmove(path + 1, rest + digits, strlen(rest + digits) + 1);
		return;
	}
}

static bool copy_place(struct request *request, int from, int memory, uint64_t address)
{
	request->place.from = from;
	if (!copy_text(memory, address, request->place.path, sizeof(request->place.path)) || request->place.path[0] == '\0')
		return false;
	begin_at_descriptor(request);
	return true;
}

/* `first` is the index of the path among the arguments. */
static bool copy_node(struct request *request, const struct seccomp_data *data, int memory, int first)
{
	char *name;

	if (!copy_place(request, first == 0 ? AT_FDCWD : (int)data->args[0], memory, address_of(data, first)))
		return false;
	name = strrchr(request->place.path, '/');
	name = name == NULL ? request->place.path : name + 1;
	if (name[0] == '\0' || strlen(name) > NAME_MAX || strcmp(name, ".") == 0 || strcmp(name, "..") == 0)
		return false;
	strcpy(request->node.name, name);
	strcpy(name, ".");
	request->node.mode = (mode_t)(data->args[first + 1] & 0777);
	request->node.device = (uint32_t)data->args[first + 2];
	return true;
}

static bool copy_descriptor(struct request *request, int descriptor)
{
	request->place.from = descriptor;
	strcpy(request->place.path, ".");
	return descriptor >= 0;
}

static bool copy_xattr_place(struct request *request, const struct seccomp_data *data, int memory)
{
	request->place.follows_link = name_of(data) != LSETXATTR;
	if (name_of(data) == FSETXATTR)
		return copy_descriptor(request, (int)data->args[0]);
	return copy_place(request, AT_FDCWD, memory, address_of(data, 0));
}

static bool copy_xattr(struct request *request, const struct seccomp_data *data, int memory)
{
	char name[32], value;

	if (!copy_text(memory, address_of(data, 1), name, sizeof(name)) || strcmp(name, "trusted.overlay.opaque") != 0)
		return false;
	if (!copy_bytes(memory, address_of(data, 2), &value, 1) || value != 'y')
		return false;
	request->xattr_flags = (int)data->args[4];
	return copy_xattr_place(request, data, memory);
}

static bool copy_privilege(struct request *request, const struct seccomp_data *data, int memory)
{
	request->privilege.mode = new_mode(data);
	switch (name_of(data)) {
	case CHMOD:
		return copy_place(request, AT_FDCWD, memory, address_of(data, 0));
	case FCHMOD:
		return copy_descriptor(request, (int)data->args[0]);
	case FCHMODAT:
		return copy_place(request, (int)data->args[0], memory, address_of(data, 1));
	case UNKNOWN:
		return false;
	default:
		request->privilege.size = (uint32_t)data->args[3];
		request->privilege.flags = (int)data->args[4];
		return copy_text(memory, address_of(data, 1), request->privilege.name, sizeof(request->privilege.name)) &&
		       copy_bytes(memory, address_of(data, 2), request->privilege.value, request->privilege.size) &&
		       copy_xattr_place(request, data, memory);
	}
}

static bool copy_mount(struct request *request, const struct seccomp_data *data, int memory)
{
	uint64_t source = address_of(data, 0), options = address_of(data, 4);

	request->mount.flags = mount_flags(data);
	request->mount.has_source = source != 0;
	if (!copy_text(memory, address_of(data, 2), request->mount.type, sizeof(request->mount.type)) ||
	    !copy_text(memory, address_of(data, 1), request->mount.target, sizeof(request->mount.target)) ||
	    (source != 0 && !copy_text(memory, source, request->mount.source, sizeof(request->mount.source))) ||
	    (options != 0 && !copy_text(memory, options, request->mount.options, sizeof(request->mount.options))))
		return false;
	request->place.from = AT_FDCWD;
	strcpy(request->place.path, request->mount.target);
	begin_at_descriptor(request);
	return request->place.path[0] != '\0';
}

/* A device filter compares numbers and returns. It needs no helper functions, maps, stores or loops. */
static bool is_plain(const struct bpf_insn *instruction)
{
	switch (BPF_CLASS(instruction->code)) {
	case BPF_LDX:
	case BPF_ALU:
	case BPF_ALU64:
		return true;
	case BPF_JMP:
	case BPF_JMP32:
		if (BPF_OP(instruction->code) == BPF_JA && instruction->imm != 0)
			return false;
		return BPF_OP(instruction->code) != BPF_CALL && BPF_OP(instruction->code) <= BPF_JSLE && instruction->off >= 0;
	default:
		return false;
	}
}

static bool copy_bpf(struct request *request, const struct seccomp_data *data, int memory)
{
	union bpf_attr attributes;
	uint32_t size = (uint32_t)data->args[2];
	int command = (int)data->args[0];

	memset(&attributes, 0, sizeof(attributes));
	if (!copy_bytes(memory, address_of(data, 1), &attributes, size < sizeof(attributes) ? size : sizeof(attributes)))
		return false;
	if (command != BPF_PROG_LOAD) {
		request->attach.command = command;
		request->attach.cgroup = (int)attributes.target_fd;
		request->attach.program = (int)attributes.attach_bpf_fd;
		request->attach.replaced = (int)attributes.replace_bpf_fd;
		request->attach.flags = attributes.attach_flags;
		return command != BPF_LINK_CREATE && attributes.attach_type == BPF_CGROUP_DEVICE &&
		       (attributes.attach_flags & ~(BPF_F_ALLOW_OVERRIDE | BPF_F_ALLOW_MULTI | BPF_F_REPLACE)) == 0;
	}
	if (attributes.prog_type != BPF_PROG_TYPE_CGROUP_DEVICE || attributes.insn_cnt == 0 || attributes.insn_cnt > BPF_MAXINSNS)
		return false;
	request->program.count = attributes.insn_cnt;
	memcpy(request->program.name, attributes.prog_name, sizeof(request->program.name) - 1);
	if (!copy_bytes(memory, attributes.insns, request->program.instructions, attributes.insn_cnt * sizeof(struct bpf_insn)))
		return false;
	for (uint32_t i = 0; i < request->program.count; i++) {
		if (!is_plain(&request->program.instructions[i]))
			return false;
	}
	return true;
}

bool request_copy(struct request *request, const struct seccomp_data *data, int memory)
{
	request->is_32_bit = is_32_bit(data);
	request->place.from = AT_FDCWD;
	request->place.follows_link = true;
	switch (request_kind(data)) {
	case CALL_MKNOD:
		return copy_node(request, data, memory, name_of(data) == MKNODAT ? 1 : 0);
	case CALL_SETXATTR:
		return copy_xattr(request, data, memory);
	case CALL_PRIVILEGE:
		return copy_privilege(request, data, memory);
	case CALL_MOUNT:
		return copy_mount(request, data, memory);
	case CALL_BPF_LOAD:
	case CALL_BPF_ATTACH:
		return copy_bpf(request, data, memory);
	case CALL_SCHEDULER:
		request->scheduler.pid = (int)data->args[0];
		request->scheduler.policy = (int)data->args[1];
		return copy_bytes(memory, address_of(data, 2), &request->scheduler.priority, sizeof(int));
	case CALL_SYSINFO:
		request->sysinfo_address = address_of(data, 0);
		return true;
	default:
		return false;
	}
}

bool option_next(char **list, char **key, char **value)
{
	do {
		*value = strsep(list, ",");
		*key = strsep(value, "=");
	} while (*key != NULL && **key == '\0');
	return *key != NULL;
}

/* Stores the numbers of one line, and returns their count. Returns -1 if the line is missing or has more than `most`. */
static long numbers_of(const char *status, const char *key, int base, uint32_t *to, size_t most)
{
	const char *at = strstr(status, key);
	size_t count = 0;

	if (at == NULL)
		return -1;
	for (at += strlen(key);;) {
		char *end;

		at += strspn(at, " \t");
		if (*at == '\n')
			return (long)count;
		if (*at < '0' || *at > '9' || count == most)
			return -1;
		to[count++] = (uint32_t)strtoul(at, &end, base);
		if (end == at)
			return -1;
		at = end;
	}
}

static bool capabilities_of(const char *status, const char *key, uint64_t *set)
{
	const char *at = strstr(status, key);

	if (at != NULL)
		*set = strtoull(at + strlen(key), NULL, 16);
	return at != NULL;
}

/* The caller chooses only the first line, its name, and the kernel escapes line breaks in that. */
bool credentials_parse(struct credentials *credentials, const char *status)
{
	uint32_t process, threads[40];
	long groups = numbers_of(status, "\nGroups:", 10, credentials->groups, COUNT_OF(credentials->groups));
	long depth = numbers_of(status, "\nNSpid:", 10, threads, COUNT_OF(threads));

	if (groups < 0 || depth < 1 || numbers_of(status, "\nTgid:", 10, &process, 1) != 1)
		return false;
	credentials->group_count = (size_t)groups;
	credentials->process = (pid_t)process;
	credentials->inner_thread = (pid_t)threads[depth - 1];
	return numbers_of(status, "\nUid:", 10, credentials->uids, 4) == 4 && numbers_of(status, "\nGid:", 10, credentials->gids, 4) == 4 &&
	       numbers_of(status, "\nUmask:", 8, &credentials->umask, 1) == 1 &&
	       capabilities_of(status, "\nCapEff:", &credentials->effective) && capabilities_of(status, "\nCapBnd:", &credentials->bounding);
}

/* Moves `at` behind the next word of a line if that is `word`. */
static bool take_word(const char **at, const char *word)
{
	size_t length = strcspn(*at, " \n");

	if (length == 0 || length != strlen(word) || memcmp(*at, word, length) != 0)
		return false;
	*at += length + ((*at)[length] == ' ');
	return true;
}

bool policy_has(const char *policy, const char *word, const char *name, char value[PATH_MAX])
{
	for (const char *line = policy, *end; (end = strchr(line, '\n')) != NULL; line = end + 1) {
		if (!take_word(&line, word) || (name != NULL && !take_word(&line, name)))
			continue;
		return value == NULL || snprintf(value, PATH_MAX, "%.*s", (int)(end - line), line) < PATH_MAX;
	}
	return false;
}
