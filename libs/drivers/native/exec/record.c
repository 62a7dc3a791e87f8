/*
 * Copies the output of a command into two files of the host, up to a limit, and drops the rest. The recorder outlives the command and the
 * daemon: it ends when the last process has closed the pipes. `recorded-output.ts` has the rules, and follows them for VMs.
 *
 * With INCUS_RECORD_RING it keeps the newest bytes instead, in the format of `ring-log.ts`, and waits for the readers in `ring-holds.ts`.
 */
#define _GNU_SOURCE
#include <endian.h>
#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "sidecar.h"

#define NOBODY 65534

enum { HOLD_POLL_MS = 5, HOLD_MS_MAX = 60000 };

/* Little-endian. */
struct hold {
	uint64_t position, until_ms;
};

struct stream {
	int pipe, file;
	/* The file with the hold of a ring. */
	int hold;
	long long left;
	bool is_cut;
	/* All bytes that a ring has taken. */
	uint64_t total;
};

/* Has the bytes that all recordings of the instance may still write, as a signed 64-bit number. */
static int room = -1;
static const char *notice;
/* 0 without rings. */
static uint64_t ring_bytes;

static long long take_room(long long wanted)
{
	int64_t left = 0;

	flock(room, LOCK_EX);
	if (pread(room, &left, sizeof(left), 0) != sizeof(left) || left < 0)
		left = 0;
	if (wanted > left)
		wanted = left;
	left -= wanted;
	if (pwrite(room, &left, sizeof(left), 0) != sizeof(left))
		wanted = 0;
	flock(room, LOCK_UN);
	return wanted;
}

/* Drops what a full disk does not take, so that the command goes on. */
static void append_to_ring(struct stream *stream, const char *data, size_t size)
{
	while (size > 0) {
		uint64_t at = stream->total % ring_bytes, head;
		ssize_t written = pwrite(stream->file, data, size < ring_bytes - at ? size : ring_bytes - at, (off_t)(sizeof(head) + at));

		if (written <= 0)
			return;
		head = htole64(stream->total + (uint64_t)written);
		if (pwrite(stream->file, &head, sizeof(head), 0) != sizeof(head))
			return;
		stream->total += (uint64_t)written;
		data += written;
		size -= (size_t)written;
	}
}

/* Half of the ring stays free for what the pipe still has when its writers have ended. */
static bool is_held(const struct stream *stream)
{
	struct hold hold;
	struct timespec now;

	if (pread(stream->hold, &hold, sizeof(hold), 0) != sizeof(hold))
		return false;
	clock_gettime(CLOCK_REALTIME, &now);
	int64_t left_ms = (int64_t)le64toh(hold.until_ms) - (now.tv_sec * 1000LL + now.tv_nsec / 1000000);

	/* The upper bound is for a clock that was set back. */
	return left_ms > 0 && left_ms <= HOLD_MS_MAX && stream->total > le64toh(hold.position) + ring_bytes / 2;
}

/* The end of the writers ends the wait, so that it never delays the stop of the container. */
static void await_readers(const struct stream *stream)
{
	while (is_held(stream) && poll(&(struct pollfd){ .fd = stream->pipe }, 1, HOLD_POLL_MS) == 0)
		;
}

static int open_hold(const char *ring)
{
	char *path;
	int hold = asprintf(&path, "%s.hold", ring) < 0 ? -1 : open(path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);

	/* It takes its space now: the disk may be full later. */
	if (hold < 0 || write_all(hold, (const char *)&(struct hold){ 0 }, sizeof(struct hold)) < 0)
		fail("%s.hold", ring);
	free(path);
	return hold;
}

/* Returns how many bytes it has read. */
static ssize_t copy(struct stream *stream)
{
	static char data[65536];
	ssize_t count = read(stream->pipe, data, sizeof(data));
	struct stat stat;
	long long kept;

	/* A deleted file would take space that nobody counts. */
	if (count > 0 && !stream->is_cut && fstat(stream->file, &stat) == 0 && stat.st_nlink > 0) {
		if (ring_bytes > 0) {
			await_readers(stream);
			append_to_ring(stream, data, (size_t)count);
			return count;
		}
		kept = take_room(count < stream->left ? count : stream->left);
		stream->left -= kept;
		stream->is_cut = kept < count;
		/* On a full disk the command loses its pipe, and so learns of it. */
		if (write_all(stream->file, data, (size_t)kept) < 0 || (stream->is_cut && write_all(stream->file, notice, strlen(notice)) < 0))
			count = 0;
	}
	if (count <= 0) {
		close(stream->pipe);
		stream->pipe = -1;
	}
	return count;
}

static void copy_present(struct stream *stream)
{
	int present = 0;

	ioctl(stream->pipe, FIONREAD, &present);
	while (present > 0 && stream->pipe >= 0)
		present -= (int)copy(stream);
}

static void __attribute__((noreturn)) record(struct stream streams[2], int starter, char **cgroups)
{
	for (int fd = 0; fd <= 3; fd++)
		close(fd);
	setsid();
	for (char **group = cgroups; *group != NULL; group++) {
		if (cgroup_join(*group, 0) < 0)
			_exit(1);
	}
	if (chdir("/") < 0 || setgroups(0, NULL) < 0 || setresgid(NOBODY, NOBODY, NOBODY) < 0 || setresuid(NOBODY, NOBODY, NOBODY) < 0)
		_exit(1);
	while (streams[0].pipe >= 0 || streams[1].pipe >= 0) {
		struct pollfd polled[] = { { streams[0].pipe, POLLIN, 0 }, { streams[1].pipe, POLLIN, 0 }, { starter, POLLIN, 0 } };

		if (poll(polled, 3, -1) < 0)
			continue;
		for (int i = 0; i < 2; i++) {
			if (polled[2].revents != 0)
				copy_present(&streams[i]);
			else if (polled[i].revents != 0)
				copy(&streams[i]);
		}
		if (polled[2].revents != 0) {
			close(starter);
			starter = -1;
		}
	}
	_exit(0);
}

int recorder_start(const char *const files[2], char **cgroups, int pipes[2])
{
	const char *room_path = getenv("INCUS_RECORD_ROOM"), *bytes = getenv("INCUS_RECORD_BYTES"), *ring = getenv("INCUS_RECORD_RING");
	struct stream streams[2];
	int sockets[2], pair[2];
	pid_t child;

	notice = getenv("INCUS_RECORD_NOTICE");
	if (ring != NULL)
		ring_bytes = (uint64_t)number_of(ring, "size");
	else if (room_path == NULL || bytes == NULL || notice == NULL)
		return -1;
	else if ((room = open(room_path, O_RDWR | O_CLOEXEC | O_NOFOLLOW)) < 0)
		fail("%s", room_path);
	for (int i = 0; i < 2; i++) {
		int file = open(files[i], O_WRONLY | O_CREAT | (ring == NULL ? O_APPEND : 0) | O_CLOEXEC | O_NOFOLLOW | O_NOCTTY, 0600);

		/* The mode lets the command open /dev/stdout. */
		if (file < 0 || pipe2(pair, O_CLOEXEC) < 0 || fchmod(pair[1], 0622) < 0)
			fail("%s", files[i]);
		streams[i] = (struct stream){ .pipe = pair[0], .file = file, .left = ring == NULL ? number_of(bytes, "limit") : 0 };
		streams[i].hold = ring == NULL ? -1 : open_hold(files[i]);
		pipes[i] = pair[1];
	}
	if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, sockets) < 0 || (child = fork()) < 0)
		fail("start the recorder");
	if (child == 0) {
		close(pipes[0]);
		close(pipes[1]);
		close(sockets[0]);
		record(streams, sockets[1], cgroups);
	}
	for (int i = 0; i < 2; i++) {
		close(streams[i].pipe);
		close(streams[i].file);
		close(streams[i].hold);
	}
	close(room);
	close(sockets[1]);
	return sockets[0];
}

void recorder_flush(int recorder)
{
	char byte;

	shutdown(recorder, SHUT_WR);
	while (read(recorder, &byte, 1) < 0 && errno == EINTR)
		;
}
