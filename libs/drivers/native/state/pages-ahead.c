/*
 * pages-ahead INDEX BYTES PID...
 *
 * Writes up to BYTES of the memory of running processes to standard output, each content once, and creates the file INDEX of these pages.
 * It reads only pages that are in RAM and that no file has. A process that ends, or that cannot be read, is left out.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "pages.h"
#include "sidecar.h"

enum { INDEX = 2, BYTES, PIDS };
/* A guest can make a read wait, as through FUSE, and can map the same memory any number of times. */
enum { READ_WAIT_S = 30, READS_PER_BYTE = 4 };
#define IS_PRESENT (1ULL << 63)
#define IS_FILE_OR_SHARED (1ULL << 61)

struct reader {
	struct page_index *index;
	/* The size of the kernel's pages. */
	uint64_t page_bytes;
	/* What it may still read. */
	int64_t budget;
	int pagemap, memory;
};

struct mapping {
	uint64_t start, end;
	bool is_writable, is_shared_memory;
};

static bool may_read(const struct reader *reader)
{
	return reader->budget > 0 && !page_index_is_full(reader->index);
}

static ssize_t read_at(struct reader *reader, int file, void *buffer, uint64_t bytes, uint64_t offset)
{
	reader->budget -= (int64_t)bytes;
	alarm(READ_WAIT_S);
	return pread(file, buffer, bytes, (off_t)offset);
}

static void send_range(struct reader *reader, uint64_t start, uint64_t bytes)
{
	static unsigned char chunk[CHUNK_BYTES];
	ssize_t got = read_at(reader, reader->memory, chunk, bytes, start);
	size_t kept = 0;

	for (ssize_t at = 0; at + PAGE_BYTES <= got; at += PAGE_BYTES) {
		if (!page_index_add(reader->index, chunk + at))
			continue;
		if (kept != (size_t)at)
			memcpy(chunk + kept, chunk + at, PAGE_BYTES);
		kept += PAGE_BYTES;
	}
	alarm(0);
	if (write_all(STDOUT_FILENO, chunk, kept) < 0)
		fail("send pages");
}

static bool is_wanted(const struct mapping *mapping, uint64_t entry)
{
	return (entry & IS_PRESENT) != 0 && (mapping->is_shared_memory || (entry & IS_FILE_OR_SHARED) == 0);
}

static void send_mapping(struct reader *reader, const struct mapping *mapping)
{
	uint64_t entries[CHUNK_BYTES / PAGE_BYTES];
	const uint64_t size = reader->page_bytes;

	for (uint64_t start = mapping->start; start < mapping->end && may_read(reader); start += CHUNK_BYTES) {
		uint64_t bytes = mapping->end - start < CHUNK_BYTES ? mapping->end - start : CHUNK_BYTES;
		ssize_t got = read_at(reader, reader->pagemap, entries, bytes / size * sizeof(*entries), start / size * sizeof(*entries));

		if (got <= 0)
			return;
		size_t count = (size_t)got / sizeof(*entries);

		for (size_t first = 0, end; first < count; first = end + 1) {
			for (end = first; end < count && is_wanted(mapping, entries[end]);)
				end++;
			if (end > first)
				send_range(reader, start + first * size, (end - first) * size);
		}
	}
}

/* Leaves `mapping` alone unless the line of /proc/PID/smaps begins a new one. */
static void parse_mapping(const char *line, struct mapping *mapping)
{
	static const char *const shared_memory[] = { " /dev/zero", " /SYSV", " /memfd:" };
	uint64_t start, end;
	char rights[5] = "";

	if (sscanf(line, "%" SCNx64 "-%" SCNx64 " %4s", &start, &end, rights) != 3)
		return;
	*mapping = (struct mapping){ .start = start, .end = end, .is_writable = rights[1] == 'w' };
	for (size_t i = 0; i < sizeof(shared_memory) / sizeof(*shared_memory); i++)
		mapping->is_shared_memory |= rights[3] == 's' && strstr(line, shared_memory[i]) != NULL;
}

static void send_mappings(struct reader *reader, FILE *smaps)
{
	struct mapping mapping = { 0 };
	char *line = NULL;
	size_t size = 0;
	uint64_t resident_kib;

	for (alarm(READ_WAIT_S); may_read(reader) && getline(&line, &size, smaps) > 0; alarm(READ_WAIT_S)) {
		parse_mapping(line, &mapping);
		if (!mapping.is_writable || sscanf(line, "Rss: %" SCNu64, &resident_kib) != 1)
			continue;
		/* In a mapping that is nearly empty, the search would cost more than the pages. */
		if (resident_kib * 1024 >= (mapping.end - mapping.start) / reader->page_bytes * sizeof(uint64_t))
			send_mapping(reader, &mapping);
	}
	free(line);
}

static int open_of(long long pid, const char *name)
{
	char path[64];

	snprintf(path, sizeof(path), "/proc/%lld/%s", pid, name);
	alarm(READ_WAIT_S);
	return open(path, O_RDONLY | O_CLOEXEC);
}

static void send_process(struct reader *reader, long long pid)
{
	FILE *smaps = fdopen(open_of(pid, "smaps"), "r");

	if (smaps == NULL)
		return;
	reader->pagemap = open_of(pid, "pagemap");
	reader->memory = open_of(pid, "mem");
	if (reader->pagemap >= 0 && reader->memory >= 0)
		send_mappings(reader, smaps);
	close(reader->pagemap);
	close(reader->memory);
	fclose(smaps);
}

int command_pages_ahead(int argc, char **argv)
{
	long long bytes = argc >= PIDS ? number_of(argv[BYTES], "size") : 0;

	errno = 0;
	if (bytes < PAGE_BYTES)
		fail("usage: pages-ahead INDEX BYTES PID...");
	struct reader reader = {
		.index = page_index_create(argv[INDEX], (uint64_t)bytes / PAGE_BYTES),
		.page_bytes = (uint64_t)sysconf(_SC_PAGESIZE),
		.budget = bytes * READS_PER_BYTE,
	};

	for (int i = PIDS; i < argc && may_read(&reader); i++)
		send_process(&reader, number_of(argv[i], "process"));
	return 0;
}
