#define _GNU_SOURCE
#include <ctype.h>
#include <errno.h>
#include <poll.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "sftp.h"
#include "sidecar.h"

/* Answers wait here until the requests at hand are done: a pipelining client gets them in few large writes. */
static unsigned char out[4 * PACKET_MAX];
static size_t out_used, out_start;

static bool take(struct reader *reader, size_t size)
{
	if (reader->broken || (size_t)(reader->end - reader->next) < size)
		reader->broken = true;
	return !reader->broken;
}

uint8_t read_u8(struct reader *reader)
{
	return take(reader, 1) ? *reader->next++ : 0;
}

uint32_t read_u32(struct reader *reader)
{
	uint32_t value = 0;

	if (!take(reader, 4))
		return 0;
	for (int i = 0; i < 4; i++)
		value = value << 8 | *reader->next++;
	return value;
}

uint64_t read_u64(struct reader *reader)
{
	uint64_t high = read_u32(reader);

	return high << 32 | read_u32(reader);
}

const unsigned char *read_bytes(struct reader *reader, uint32_t *size)
{
	const unsigned char *start;

	*size = read_u32(reader);
	if (!take(reader, *size)) {
		*size = 0;
		return NULL;
	}
	start = reader->next;
	reader->next += *size;
	return start;
}

void read_path(struct reader *reader, char path[4096])
{
	uint32_t size;
	const unsigned char *bytes = read_bytes(reader, &size);

	path[0] = '\0';
	if (bytes == NULL || size >= 4096 || memchr(bytes, '\0', size) != NULL) {
		reader->broken = true;
		return;
	}
	memcpy(path, bytes, size);
	path[size] = '\0';
	if (size == 0)
		strcpy(path, ".");
}

void read_attributes(struct reader *reader, struct attributes *attributes)
{
	memset(attributes, 0, sizeof(*attributes));
	attributes->flags = read_u32(reader);
	if (attributes->flags & ATTR_SIZE)
		attributes->size = read_u64(reader);
	if (attributes->flags & ATTR_UIDGID) {
		attributes->uid = read_u32(reader);
		attributes->gid = read_u32(reader);
	}
	if (attributes->flags & ATTR_PERMISSIONS)
		attributes->permissions = read_u32(reader);
	if (attributes->flags & ATTR_ACMODTIME) {
		attributes->atime = read_u32(reader);
		attributes->mtime = read_u32(reader);
	}
	if (attributes->flags & ATTR_EXTENDED) {
		uint32_t count = read_u32(reader), size;

		/* Nothing of it is understood; a hostile count ends with the packet. */
		for (uint32_t i = 0; i < count * 2 && !reader->broken; i++)
			read_bytes(reader, &size);
	}
}

void answer_flush(void)
{
	if (out_used > 0 && write_all(STDOUT_FILENO, out, out_used) < 0)
		exit(0);
	out_used = 0;
}

size_t answer_take(unsigned char *into)
{
	size_t size = out_used;

	if (into != NULL)
		memcpy(into, out, size);
	out_used = 0;
	return size;
}

void answer_append(const unsigned char *answers, size_t size)
{
	if (out_used + size > sizeof(out))
		answer_flush();
	memcpy(out + out_used, answers, size);
	out_used += size;
}

static void put(size_t at, uint32_t value)
{
	for (int shift = 24; shift >= 0; shift -= 8)
		out[at++] = (unsigned char)(value >> shift);
}

void answer_begin(enum packet type, uint32_t id)
{
	/* A whole answer always fits behind this point. */
	if (out_used > sizeof(out) - PACKET_MAX - 64)
		answer_flush();
	out_start = out_used;
	out_used += 4;
	out[out_used++] = (unsigned char)type;
	answer_u32(id);
}

void answer_u32(uint32_t value)
{
	put(out_used, value);
	out_used += 4;
}

void answer_u64(uint64_t value)
{
	answer_u32((uint32_t)(value >> 32));
	answer_u32((uint32_t)value);
}

void answer_bytes(const void *data, size_t size)
{
	answer_u32((uint32_t)size);
	memcpy(out + out_used, data, size);
	out_used += size;
}

void answer_string(const char *text)
{
	answer_bytes(text, strlen(text));
}

void answer_attributes(const struct stat *stat)
{
	answer_u32(ATTR_SIZE | ATTR_UIDGID | ATTR_PERMISSIONS | ATTR_ACMODTIME);
	answer_u64((uint64_t)stat->st_size);
	answer_u32(stat->st_uid);
	answer_u32(stat->st_gid);
	answer_u32(stat->st_mode);
	answer_u32((uint32_t)stat->st_atime);
	answer_u32((uint32_t)stat->st_mtime);
}

unsigned char *answer_room(void)
{
	return out + out_used + 4;
}

void answer_filled(size_t size)
{
	answer_u32((uint32_t)size);
	out_used += size;
}

void answer_abandon(void)
{
	out_used = out_start;
}

void answer_end(void)
{
	put(out_start, (uint32_t)(out_used - out_start - 4));
}

void answer_status(uint32_t id, enum status status, const char *text)
{
	answer_begin(FXP_STATUS, id);
	answer_u32(status);
	answer_string(text);
	answer_string("en");
	answer_end();
}

void answer_errno(uint32_t id, int error)
{
	char text[128] = "";

	if (error == 0) {
		answer_status(id, FX_OK, text);
		return;
	}
	if (error == ERROR_MEMORY || error == ERROR_FROZEN) {
		answer_status(id, FX_FAILURE,
			      error == ERROR_MEMORY ? "the instance is out of memory (files in a tmpfs count towards limits.memory)" :
						      "the instance is frozen, so its files in memory cannot be changed");
		return;
	}
	/* In the middle of a client's sentence. */
	snprintf(text, sizeof(text), "%s", strerror(error));
	text[0] = (char)tolower((unsigned char)text[0]);
	answer_status(id, error == ENOENT ? FX_NO_SUCH_FILE : error == EACCES || error == EPERM ? FX_PERMISSION_DENIED : FX_FAILURE,
		      text);
}

/* A client's socket does not block, and stays open when the daemon ends the session by closing our output. */
static bool await_requests(void)
{
	struct pollfd polled[] = { { .fd = STDIN_FILENO, .events = POLLIN }, { .fd = STDOUT_FILENO } };

	return poll(polled, 2, -1) < 0 ? errno == EINTR : polled[1].revents == 0;
}

int sftp_serve(int descriptors, bool (*answer)(int descriptors, const unsigned char *packet, size_t size))
{
	static unsigned char in[2 * PACKET_MAX];
	size_t used = 0, at = 0;

	for (;;) {
		ssize_t count = read(STDIN_FILENO, in + used, sizeof(in) - used);

		if (count < 0 && (errno == EINTR || (errno == EAGAIN && await_requests())))
			continue;
		if (count <= 0)
			return count == 0 ? 0 : 1;
		used += (size_t)count;
		for (at = 0; used - at >= 4;) {
			struct reader head = { .next = in + at, .end = in + used };
			uint32_t size = read_u32(&head);

			/* Not a length: the stream cannot be found again. */
			if (size == 0 || size > PACKET_MAX)
				return 1;
			if (used - at - 4 < size)
				break;
			if (!answer(descriptors, in + at + 4, size))
				return 1;
			at += 4 + size;
		}
		answer_flush();
		used -= at;
		memmove(in, in + at, used);
	}
}
