/* Changes a tree as fast as it can. It follows no link, so any change outside is the walker's. */
#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "trees.h"

enum { PLACES_MAX = 4096, SWAPS = 40 };

/* A name that the tree had at the start. */
static struct place {
	int directory;
	char name[NAME_MAX + 1];
} places[PLACES_MAX];
static uint32_t count;

static void collect(int directory)
{
	struct dirent **names;
	int total = list_names(directory, &names);

	for (int i = 0; i < total && count < PLACES_MAX; i++) {
		places[count].directory = directory;
		strcpy(places[count++].name, names[i]->d_name);
		if (names[i]->d_type == DT_DIR)
			collect((int)MUST(openat(directory, names[i]->d_name, AS_DIRECTORY)));
	}
	free_names(names, total);
}

/* Names are picked blindly, so many changes do not fit what is there. */
static void attempt(int result)
{
	static const int expected[] = { ENOENT, EEXIST, EINVAL, EISDIR, ENOTDIR, ENOTEMPTY, EPERM };

	for (size_t i = 0; result < 0 && i < COUNT(expected); i++) {
		if (errno == expected[i])
			return;
	}
	if (result < 0)
		err(BROKEN, "change the tree");
}

static void swap(const struct place *one, const struct place *other)
{
	attempt(renameat2(one->directory, one->name, other->directory, other->name, RENAME_EXCHANGE));
}

static void rewrite(const struct place *at)
{
	struct stat st;

	if (fstatat(at->directory, at->name, &st, AT_SYMLINK_NOFOLLOW) < 0 || !S_ISREG(st.st_mode))
		return;
	int file = openat(at->directory, at->name, O_WRONLY | O_NOFOLLOW);

	attempt(file);
	if (file < 0)
		return;
	MUST(ftruncate(file, below(20000)));
	MUST(pwrite(file, "changed", 7, below(20000)));
	MUST(fsetxattr(file, "user.note", "changed", below(8), 0));
	close(file);
}

/* Rare, because most of these cannot be undone and the tree should stay rich. */
static void alter(const struct place *one, const struct place *other, const char *outside)
{
	uint32_t kind = below(8);

	if (kind == 0)
		attempt(unlinkat(one->directory, one->name, below(2) == 0 ? AT_REMOVEDIR : 0));
	else if (kind == 1)
		attempt(renameat2(one->directory, one->name, other->directory, other->name, RENAME_NOREPLACE));
	else if (kind == 2)
		attempt(linkat(one->directory, one->name, other->directory, other->name, 0));
	else if (kind == 3)
		attempt(below(2) == 0 ? symlinkat(outside, one->directory, one->name) : mkdirat(one->directory, one->name, 0755));
	else
		rewrite(one);
}

void mutate(const char *outside)
{
	struct pollfd input = { .fd = STDIN_FILENO, .events = POLLIN };

	collect((int)MUST(open(".", AS_DIRECTORY)));
	MUST(write(STDOUT_FILENO, "\n", 1));
	while (MUST(poll(&input, 1, 0)) == 0) {
		const struct place *one = &places[below(count)], *other = &places[below(count)];

		/* An even number restores both names. */
		for (int i = 0; i < SWAPS; i++)
			swap(one, other);
		if (below(16) == 0)
			alter(one, other, outside);
	}
}
