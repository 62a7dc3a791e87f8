/*
 * A hash table of pages. The hash is NH of RFC 4418 with words of 64 bits, and a random key for each move. So a visitor who chooses the
 * content of a guest's page cannot make it pass for a different one.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#include "pages.h"
#include "sidecar.h"

enum { WORDS = PAGE_BYTES / sizeof(uint64_t), SLOTS_PER_PAGE = 2 };

struct slot {
	uint64_t low, high;
	/* The number of the page plus 1, or 0 in an empty slot. */
	uint64_t place;
};

struct page_index {
	uint64_t key[WORDS];
	uint64_t pages, pages_max;
	struct slot slots[];
};

static struct page_index *map_index(int file, off_t bytes)
{
	struct page_index *index = mmap(NULL, (size_t)bytes, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_POPULATE, file, 0);

	if (index == MAP_FAILED)
		fail("map the index of pages");
	close(file);
	return index;
}

struct page_index *page_index_create(const char *path, uint64_t pages_max)
{
	off_t bytes = (off_t)(sizeof(struct page_index) + pages_max * SLOTS_PER_PAGE * sizeof(struct slot));
	int file = open(path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);

	if (file < 0 || (errno = posix_fallocate(file, 0, bytes)) != 0)
		fail("create %s", path);
	struct page_index *index = map_index(file, bytes);

	if (getrandom(index->key, sizeof(index->key), 0) != (ssize_t)sizeof(index->key))
		fail("draw a key");
	index->pages_max = pages_max;
	return index;
}

struct page_index *page_index_open(const char *path)
{
	struct stat status;
	int file = open(path, O_RDWR | O_CLOEXEC);

	if (file < 0 || fstat(file, &status) < 0)
		fail("open %s", path);
	return map_index(file, status.st_size);
}

static struct slot hash_of(const struct page_index *index, const unsigned char *page)
{
	unsigned __int128 sum = 0;

	for (size_t i = 0; i < WORDS; i += 2) {
		uint64_t pair[2];

		memcpy(pair, page + i * sizeof(uint64_t), sizeof(pair));
		sum += (unsigned __int128)(pair[0] + index->key[i]) * (pair[1] + index->key[i + 1]);
	}
	return (struct slot){ .low = (uint64_t)sum, .high = (uint64_t)(sum >> 64) };
}

/* The slot that has the hash, or the empty one where it belongs. */
static uint64_t position_of(const struct page_index *index, struct slot hash)
{
	uint64_t count = index->pages_max * SLOTS_PER_PAGE;

	for (uint64_t at = (hash.low ^ hash.high) % count;; at = (at + 1) % count) {
		const struct slot *slot = &index->slots[at];

		if (slot->place == 0 || (slot->low == hash.low && slot->high == hash.high))
			return at;
	}
}

bool page_index_is_full(const struct page_index *index)
{
	return index->pages == index->pages_max;
}

bool page_index_add(struct page_index *index, const void *page)
{
	struct slot hash = hash_of(index, page);
	struct slot *slot = &index->slots[position_of(index, hash)];

	if (slot->place != 0 || page_index_is_full(index))
		return false;
	hash.place = ++index->pages;
	*slot = hash;
	return true;
}

int64_t page_index_find(const struct page_index *index, const void *page)
{
	return (int64_t)index->slots[position_of(index, hash_of(index, page))].place - 1;
}
