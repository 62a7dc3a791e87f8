/* SFTP requests that are almost right. Each must get exactly one answer, with its ID. */
#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "fuzz.h"
#include "sftp.h"
#include "sidecar.h"

static unsigned char packet[2 * PACKET_MAX], handles[16][8];
static size_t packet_size, newest;
static unsigned long data_answers;

static void put_number(uint64_t value, int bytes)
{
	while (bytes-- > 0)
		packet[packet_size++] = (unsigned char)(value >> 8 * bytes);
}

static void put_string(const void *data, size_t size)
{
	put_number(mostly(size, 100), 4);
	memcpy(packet + packet_size, data, size);
	packet_size += size;
}

static void put_path(void)
{
	static const char *const parts[] = { "a", "b", "c", "d", "..", ".", "" };
	char path[4200] = "";
	size_t size = 0;

	if (one_in(20)) {
		size = one_in(2) ? 4093 + below(5) : 254 + below(3);
		for (size_t i = 0; i < size; i++)
			path[i] = one_in(size > 300 ? 50 : 5000) ? '/' : 'x';
	} else {
		for (uint32_t left = one_in(3) ? below(4) : 1; left > 0; left--)
			strcat(strcat(path, parts[below(COUNT(parts))]), left > 1 ? "/" : "");
		size = strlen(path);
	}
	put_string(path, size);
}

static void put_attributes(void)
{
	uint32_t flags = one_in(2) ? 0 : below(16) | (one_in(4) ? ATTR_EXTENDED : 0);
	int numbers = (flags & ATTR_UIDGID ? 2 : 0) + (flags & ATTR_PERMISSIONS ? 1 : 0) + (flags & ATTR_ACMODTIME ? 2 : 0);

	put_number(flags, 4);
	if (flags & ATTR_SIZE)
		put_number(edge_number(), 8);
	while (numbers-- > 0)
		put_number(edge_number(), 4);
	if (flags & ATTR_EXTENDED) {
		put_number(mostly(1, 2), 4);
		put_path();
		put_path();
	}
}

/* p: path, h: handle, a: attributes, f: flags of open, 4 and 8: numbers, d: data. */
static void put_field(char kind)
{
	static unsigned char data[READ_MAX];

	switch (kind) {
	case 'p': put_path(); break;
	case 'h': put_string(handles[one_in(2) ? newest : below(COUNT(handles))], one_in(50) ? below(8) : 8); break;
	case 'a': put_attributes(); break;
	case 'f': put_number(mostly(one_in(2) ? 11 : below(64), 20), 4); break;
	case '4': put_number(edge_number(), 4); break;
	case '8': put_number(mostly(0, 2), 8); break;
	case 'd': put_string(data, one_in(50) ? sizeof(data) : below(300)); break;
	}
}

static void make_request(void)
{
	static const struct {
		enum packet type;
		const char *fields, *extension;
	} kinds[] = {
		{ FXP_INIT, "", NULL }, { FXP_OPEN, "pfa", NULL }, { FXP_OPEN, "pfa", NULL }, { FXP_CLOSE, "h", NULL },
		{ FXP_READ, "h84", NULL }, { FXP_WRITE, "h8d", NULL }, { FXP_LSTAT, "p", NULL }, { FXP_FSTAT, "h", NULL },
		{ FXP_SETSTAT, "pa", NULL }, { FXP_FSETSTAT, "ha", NULL }, { FXP_OPENDIR, "p", NULL }, { FXP_READDIR, "h", NULL },
		{ FXP_REMOVE, "p", NULL }, { FXP_MKDIR, "pa", NULL }, { FXP_RMDIR, "p", NULL }, { FXP_REALPATH, "p", NULL },
		{ FXP_STAT, "p", NULL }, { FXP_RENAME, "pp", NULL }, { FXP_READLINK, "p", NULL }, { FXP_SYMLINK, "pp", NULL },
		{ FXP_EXTENDED, "pp", "posix-rename@openssh.com" }, { FXP_EXTENDED, "pp", "hardlink@openssh.com" },
		{ FXP_EXTENDED, "p", "statvfs@openssh.com" }, { FXP_EXTENDED, "h", "fstatvfs@openssh.com" },
		{ FXP_EXTENDED, "h", "fsync@openssh.com" }, { FXP_EXTENDED, "p", NULL },
	};
	size_t kind = below(COUNT(kinds));

	packet_size = 0;
	put_number(mostly(kinds[kind].type, 50), 1);
	put_number(random_bits(), 4);
	if (kinds[kind].extension != NULL)
		put_string(kinds[kind].extension, strlen(kinds[kind].extension));
	for (const char *field = kinds[kind].fields; *field != '\0'; field++)
		put_field(*field);
	if (one_in(10))
		random_bytes(&packet[below((uint32_t)packet_size)], 1);
	if (one_in(10))
		packet_size = 1 + below((uint32_t)packet_size);
}

static void empty(int fd)
{
	REQUIRE(ftruncate(fd, 0) == 0 && lseek(fd, 0, SEEK_SET) == 0);
}

static void check_answer(void)
{
	static unsigned char answer[2 * PACKET_MAX];
	ssize_t size = pread(STDOUT_FILENO, answer, sizeof(answer), 0);
	struct reader reader = { .next = answer, .end = answer + size };

	REQUIRE(size >= 9 && read_u32(&reader) == size - 4 && size - 4 <= PACKET_MAX);
	REQUIRE(packet[0] == FXP_INIT || memcmp(answer + 5, packet + 1, 4) == 0);
	if (answer[4] == FXP_HANDLE)
		memcpy(handles[newest = below(COUNT(handles))], answer + 13, 8);
	data_answers += answer[4] == FXP_DATA;
}

/* From a buffer of exactly its size, so that the sanitizer sees a read past its end. */
static void ask(void)
{
	unsigned char *exact = malloc(packet_size);
	bool is_answered = sftp_answer(proc_descriptors, memcpy(exact, packet, packet_size), packet_size);

	free(exact);
	REQUIRE(is_answered == (packet_size >= 5));
	answer_flush();
	if (is_answered)
		check_answer();
	empty(STDOUT_FILENO);
}

/* Without this all names and handles are soon taken, and every request fails early. */
static void start_afresh(void)
{
	static unsigned count;
	char name[16];

	snprintf(name, sizeof(name), "/%u", count++);
	REQUIRE(mkdir(name, 0700) == 0 && chdir(name) == 0);
	for (size_t i = 0; i < COUNT(handles); i++) {
		packet_size = 0;
		put_number(FXP_CLOSE, 1);
		put_number(0, 4);
		put_string(handles[i], sizeof(handles[i]));
		ask();
	}
}

/* Many requests at once, with lengths that may be wrong. */
static void stream(void)
{
	for (int left = 100; left > 0; left--) {
		uint32_t length;

		make_request();
		length = __builtin_bswap32((uint32_t)mostly(packet_size, 100));
		REQUIRE(write_all(STDIN_FILENO, &length, 4) == 0 && write_all(STDIN_FILENO, packet, packet_size) == 0);
	}
	REQUIRE(lseek(STDIN_FILENO, 0, SEEK_SET) == 0);
	sftp_serve(proc_descriptors, sftp_answer);
	answer_flush();
	empty(STDIN_FILENO);
	empty(STDOUT_FILENO);
}

unsigned long fuzz_sftp(unsigned long steps)
{
	size_t descriptors;

	REQUIRE(dup2(memfd_create("in", 0), STDIN_FILENO) >= 0 && dup2(memfd_create("out", 0), STDOUT_FILENO) >= 0);
	descriptors = open_descriptor_count("");
	while (steps-- > 0) {
		make_request();
		ask();
		if (one_in(200))
			start_afresh();
		if (one_in(1000))
			stream();
	}
	/* One for each handle that a client may hold. */
	REQUIRE(open_descriptor_count("") <= descriptors + 512);
	return data_answers;
}
