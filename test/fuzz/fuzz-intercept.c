/* The arguments of intercepted system calls: registers of every architecture that point into memory with texts, structures and noise. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <linux/audit.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fuzz.h"
#include "intercept.h"

/* The memory has one area for each argument, and the last one for instructions. */
#define AREA 8192
#define AREAS 6
/* Just before the end of a page. */
#define AT(argument) ((argument) * AREA + 4090)

static const uint32_t ARCHITECTURES[] = { AUDIT_ARCH_X86_64, AUDIT_ARCH_I386, AUDIT_ARCH_AARCH64, AUDIT_ARCH_ARM };
static const char *const WORDS[] = { "/",    ".",  "..",   "/proc/self/fd/", "/proc/thread-self/fd/", "7",  "99999999999", "name", ",", "=",
				     "ext4", "\n", "fuse", "allowed",	     "trusted.overlay.opaque", "y", " " };
static const char POLICY[] = "mount\nallowed ext4\nfuse name /bin/name\n";
static const char STATUS[] = "Name:\tsh\nUmask:\t0022\nTgid:\t7\nUid:\t1\t2\t3\t4\nGid:\t5\t6\t7\t8\nGroups:\t9 10 \nNSpid:\t7\t2\n"
			     "CapEff:\t0000000008000000\nCapBnd:\t000001ffffffffff\n";

static int memory;
static struct request request;

static void put(uint64_t address, const void *data, size_t size)
{
	REQUIRE(pwrite(memory, data, size, (off_t)address) == (ssize_t)size);
}

static void put_text(uint64_t address)
{
	static const size_t limits[] = { 32, 64, NAME_MAX, PATH_MAX };
	char text[PATH_MAX + 256] = "";
	size_t length;

	for (uint32_t words = one_in(2) ? 1 : below(6); words > 0; words--)
		strcat(text, WORDS[below(COUNT(WORDS))]);
	length = strlen(text);
	for (size_t wanted = one_in(8) ? limits[below(COUNT(limits))] + below(5) - 2 : 0; length < wanted; length++)
		text[length] = one_in(2000) ? '/' : 'a';
	put(address, text, length + !one_in(20));
}

static void put_bpf(uint64_t address)
{
	struct bpf_insn program[4];
	union bpf_attr attributes;

	random_bytes(&attributes, sizeof(attributes));
	random_bytes(program, sizeof(program));
	attributes.prog_type = (uint32_t)mostly(BPF_PROG_TYPE_CGROUP_DEVICE, 10);
	attributes.insn_cnt = (uint32_t)mostly(1 + below(COUNT(program)), 10);
	attributes.insns = mostly((AREAS - 1) * AREA, 10);
	if (one_in(2)) {
		attributes.attach_type = (uint32_t)mostly(BPF_CGROUP_DEVICE, 10);
		attributes.attach_flags = below(16);
	}
	put(address, &attributes, sizeof(attributes));
	put((AREAS - 1) * AREA, program, sizeof(program));
}

static struct seccomp_data random_call(void)
{
	static const uint64_t values[] = { 0, 1, BPF_PROG_LOAD, BPF_PROG_ATTACH, BPF_LINK_CREATE, S_IFCHR, S_IFBLK, 0x105, 0x501, 144 };
	const uint64_t node = S_IFCHR | 04666;
	/* Numbers as in ARCHITECTURES, and usual arguments. */
	const struct {
		int numbers[4];
		uint64_t arguments[5];
	} calls[] = {
		{ { 133, 14, -1, 14 }, { AT(0), node, 0x103 } },
		{ { 259, 297, 33, 324 }, { 3, AT(1), node, 0x500 } },
		{ { 188 + (int)below(3), 226, 6, 228 }, { AT(0), AT(1), AT(2), 1 } },
		{ { 188 + (int)below(3), 226, 6, 228 }, { AT(0), AT(1), AT(2), 24 } },
		{ { 268, 306, 53, 333 }, { 3, AT(1), 04755 } },
		{ { 165, 21, 40, 21 }, { AT(0), AT(1), AT(2), 0, AT(4) } },
		{ { 321, 357, 280, 386 }, { BPF_PROG_LOAD, AT(1), 144 } },
		{ { 321, 357, 280, 386 }, { BPF_PROG_ATTACH, AT(1), 144 } },
		{ { 144, 156, 119, 156 }, { 0, 1, AT(2) } },
		{ { 99, 116, 179, 116 }, { AT(0) } },
	};
	uint32_t architecture = below(COUNT(ARCHITECTURES)), call = below(COUNT(calls));
	struct seccomp_data data = { .arch = (uint32_t)mostly(ARCHITECTURES[architecture], 50) };

	data.nr = (int)mostly((uint64_t)calls[call].numbers[architecture], 50);
	for (size_t i = 0; i < COUNT(calls[call].arguments); i++)
		data.args[i] = mostly(one_in(15) ? values[below(COUNT(values))] : calls[call].arguments[i], 15);
	return data;
}

static void check_mount(void)
{
	char *list = request.mount.options, *key, *value, program[PATH_MAX];

	REQUIRE(strnlen(request.mount.type, sizeof(request.mount.type)) < sizeof(request.mount.type));
	REQUIRE(strnlen(request.mount.source, PATH_MAX) < PATH_MAX && strnlen(list, sizeof(request.mount.options)) < sizeof(request.mount.options));
	REQUIRE(policy_has(POLICY, "allowed", request.mount.type, NULL) == (strcmp(request.mount.type, "ext4") == 0));
	REQUIRE(!policy_has(POLICY, "fuse", request.mount.type, program) || strcmp(program, "/bin/name") == 0);
	while (option_next(&list, &key, &value))
		REQUIRE(key[0] != '\0' && strpbrk(key, ",=") == NULL && (value == NULL || strchr(value, ',') == NULL));
}

/* What the privileged steps rely on. */
static void check_request(enum call_kind kind)
{
	REQUIRE(strnlen(request.place.path, PATH_MAX) < PATH_MAX);
	if (kind == CALL_MKNOD) {
		REQUIRE(strchr(request.node.name, '/') == NULL && strcmp(request.node.name, "..") != 0 && request.node.mode <= 0777);
		REQUIRE(request.node.device == 0x500 || (request.node.device >= 0x103 && request.node.device <= 0x109));
	}
	if (kind == CALL_PRIVILEGE)
		REQUIRE(request.privilege.size <= sizeof(request.privilege.value) && memchr(request.privilege.name, 0, XATTR_NAME_MAX + 1) != NULL);
	if (kind == CALL_MOUNT)
		check_mount();
	for (uint32_t i = 0; kind == CALL_BPF_LOAD && i < request.program.count; i++) {
		uint8_t code = request.program.instructions[i].code;

		REQUIRE(i < BPF_MAXINSNS && code != (BPF_JMP | BPF_CALL) && BPF_CLASS(code) != BPF_LD);
	}
}

static void parse_damaged_status(void)
{
	static struct credentials credentials;
	char *status = strndup(STATUS, one_in(2) ? sizeof(STATUS) : 1 + below(sizeof(STATUS)));
	uint32_t changes = below(4);
	bool is_whole = changes == 0 && strcmp(status, STATUS) == 0, is_parsed;

	for (size_t length = strlen(status); changes > 0; changes--)
		status[below((uint32_t)length)] = " \t\n09:x"[below(7)];
	is_parsed = credentials_parse(&credentials, status);
	REQUIRE(!is_whole || (is_parsed && credentials.uids[3] == 4 && credentials.group_count == 2 && credentials.inner_thread == 2));
	free(status);
}

unsigned long fuzz_intercept(unsigned long steps)
{
	unsigned long accepted[CALL_SYSINFO + 1] = { 0 }, fewest = steps;

	memory = memfd_create("memory", 0);
	REQUIRE(memory >= 0 && ftruncate(memory, AREAS * AREA) == 0);
	for (; steps > 0; steps--) {
		struct seccomp_data data = random_call();
		enum call_kind kind = request_kind(&data);

		for (uint64_t i = 0; i < 5; i++)
			put_text(AT(i));
		if (kind == CALL_BPF_LOAD || kind == CALL_BPF_ATTACH)
			put_bpf(AT(1));
		if (kind == CALL_SETXATTR && !one_in(4)) {
			put(AT(1), "trusted.overlay.opaque", 23);
			put(AT(2), "y", 1);
		}
		memset(&request, 0, sizeof(request));
		if (request_copy(&request, &data, memory)) {
			check_request(kind);
			accepted[kind]++;
		}
		parse_damaged_status();
	}
	REQUIRE(accepted[CALL_OTHER] == 0);
	for (enum call_kind kind = CALL_MKNOD; kind <= CALL_SYSINFO; kind++)
		fewest = accepted[kind] < fewest ? accepted[kind] : fewest;
	return fewest;
}
