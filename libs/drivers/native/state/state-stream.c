/*
 * state-send INDEX DIRECTORY
 * state-receive PAGES DIRECTORY
 *
 * The first writes the directories and files of a saved state to standard output, without the pages that are in INDEX. The second makes
 * DIRECTORY from that stream, and takes those pages from the file PAGES. Both members have the same kind of CPU, and so one byte order.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <unistd.h>

#include "pages.h"
#include "sidecar.h"

enum { PAGES_OR_INDEX = 2, DIRECTORY, ARGUMENTS };

enum kind {
	/* `bytes` of a relative path follow. */
	NEW_DIRECTORY = 1,
	NEW_FILE,
	/* The next `bytes` of the last file: they follow, or they are at `offset` in PAGES. */
	CONTENT,
	KNOWN,
	END,
};

struct record {
	uint32_t kind, mode;
	uint64_t offset, bytes;
};

static unsigned char chunk[CHUNK_BYTES];
/* nftw() passes no argument to its function. */
static const struct page_index *sent_ahead;

static void put(struct record record, const void *data)
{
	if (fwrite(&record, sizeof(record), 1, stdout) != 1 || (data != NULL && fwrite(data, 1, record.bytes, stdout) != record.bytes))
		fail("send the state");
}

/* One record for each run of new pages, and for each run of pages that follow each other in PAGES. */
static void send_chunk(size_t bytes)
{
	int64_t numbers[CHUNK_BYTES / PAGE_BYTES];
	size_t count = (bytes + PAGE_BYTES - 1) / PAGE_BYTES;

	for (size_t i = 0; i < count; i++)
		numbers[i] = (i + 1) * PAGE_BYTES <= bytes ? page_index_find(sent_ahead, chunk + i * PAGE_BYTES) : -1;
	for (size_t first = 0, end; first < count; first = end) {
		bool is_known = numbers[first] >= 0;

		for (end = first + 1; end < count && numbers[end] == (is_known ? numbers[end - 1] + 1 : -1);)
			end++;
		size_t length = (end == count ? bytes : end * PAGE_BYTES) - first * PAGE_BYTES;

		if (is_known)
			put((struct record){ .kind = KNOWN, .offset = (uint64_t)numbers[first] * PAGE_BYTES, .bytes = length }, NULL);
		else
			put((struct record){ .kind = CONTENT, .bytes = length }, chunk + first * PAGE_BYTES);
	}
	/* The receiver copies while the next chunk is read. */
	if (fflush(stdout) != 0)
		fail("send the state");
}

static int send_entry(const char *path, const struct stat *status, int type, struct FTW *place)
{
	bool is_file = type == FTW_F && S_ISREG(status->st_mode);
	const char *name = path + strlen("./");

	errno = 0;
	if (place->level == 0)
		return 0;
	if (!is_file && type != FTW_D)
		fail("%s is neither a file nor a directory", name);
	put((struct record){ .kind = is_file ? NEW_FILE : NEW_DIRECTORY, .mode = status->st_mode, .bytes = strlen(name) }, name);
	if (!is_file)
		return 0;
	int file = open(name, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);

	for (ssize_t got; (got = file < 0 ? -1 : read(file, chunk, sizeof(chunk))) != 0;) {
		if (got < 0)
			fail("read %s", name);
		send_chunk((size_t)got);
	}
	return close(file);
}

int command_state_send(int argc, char **argv)
{
	errno = 0;
	if (argc != ARGUMENTS)
		fail("usage: state-send INDEX DIRECTORY");
	sent_ahead = page_index_open(argv[PAGES_OR_INDEX]);
	if (chdir(argv[DIRECTORY]) < 0 || nftw(".", send_entry, 8, FTW_PHYS) != 0)
		fail("read %s", argv[DIRECTORY]);
	put((struct record){ .kind = END }, NULL);
	if (fflush(stdout) != 0)
		fail("send the state");
	return 0;
}

static void __attribute__((noreturn)) refuse(const char *reason)
{
	errno = 0;
	fail("the stream of the state %s", reason);
}

static void take(void *data, uint64_t bytes, size_t room)
{
	if (bytes > room)
		refuse("has a record that is too long");
	if (fread(data, 1, bytes, stdin) != bytes)
		refuse("breaks off");
}

/* The stream cannot make links, so such a name stays in the directory. Returns the open file, or -1 for a directory. */
static int create(const struct record *record)
{
	char name[PATH_MAX] = "";
	mode_t mode = record->mode & 0755;
	int file = -1;

	take(name, record->bytes, sizeof(name) - 1);
	if (name[0] == '/' || strstr(name, "..") != NULL)
		refuse("has a path outside of it");
	if (record->kind == NEW_DIRECTORY ? mkdir(name, mode) < 0 : (file = open(name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode)) < 0)
		fail("create a file of the state");
	return file;
}

static void copy_known(int file, int pages, const struct record *record)
{
	off_t offset = (off_t)record->offset;

	for (uint64_t left = record->bytes; left > 0;) {
		ssize_t copied = sendfile(file, pages, &offset, left);

		if (copied < 0)
			fail("write the state");
		if (copied == 0)
			refuse("names a page that was not sent");
		left -= (uint64_t)copied;
	}
}

int command_state_receive(int argc, char **argv)
{
	struct record record;
	int file = -1;

	errno = 0;
	if (argc != ARGUMENTS)
		fail("usage: state-receive PAGES DIRECTORY");
	int pages = open(argv[PAGES_OR_INDEX], O_RDONLY | O_CLOEXEC);

	umask(0);
	if (pages < 0 || mkdir(argv[DIRECTORY], 0700) < 0 || chdir(argv[DIRECTORY]) < 0)
		fail("create %s", argv[DIRECTORY]);
	for (;;) {
		take(&record, sizeof(record), sizeof(record));
		switch (record.kind) {
		case NEW_DIRECTORY:
		case NEW_FILE:
			if (file >= 0)
				close(file);
			file = create(&record);
			break;
		case CONTENT:
			take(chunk, record.bytes, sizeof(chunk));
			if (write_all(file, chunk, record.bytes) < 0)
				fail("write the state");
			break;
		case KNOWN:
			copy_known(file, pages, &record);
			break;
		case END:
			return 0;
		default:
			refuse("has an unknown record");
		}
	}
}
