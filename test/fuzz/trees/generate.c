/* Trees with all that a guest can create. Directories are small, so that a change often hits the name that a walker is at. */
#define _GNU_SOURCE
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "trees.h"

enum { LEVELS = 3, LONG_LEVELS = 18, LINKED_MAX = 16 };

/* The test gives the first two to the entries of OUTSIDE. */
static const char *const NAMES[] = { "file", "directory", "a b", "new\nline", "-rf", "\xff\xfe", "...", "\x1b[2J", "%s%n", ".zfs", "*", "\\" };

static const char *outside;
/* Open files that get further names. */
static int linked[LINKED_MAX];
static uint32_t linked_count;

static void set_acl(const char *name, const char *key)
{
	const struct {
		uint32_t version;
		struct {
			uint16_t tag, rights;
			uint32_t id;
		} entries[6];
	} acl = { 2, { { 1, 7, ~0U }, { 2, 5, below(2000) }, { 4, 5, ~0U }, { 8, 4, below(2000) }, { 16, 5, ~0U }, { 32, 0, ~0U } } };

	MUST(lsetxattr(name, key, &acl, sizeof(acl), 0));
}

static void decorate(const char *name, mode_t type)
{
	/* CAP_NET_RAW, permitted and effective. */
	static const uint32_t capability[5] = { 0x02000001, 1 << 13 };
	const struct timespec time = { below(2000000000), below(1000000000) };
	char value[64];
	size_t size = below(sizeof(value));

	for (size_t i = 0; i < size; i++)
		value[i] = (char)below(256);
	MUST(lchown(name, below(3) * 500, below(3) * 500));
	if (type != S_IFLNK)
		MUST(chmod(name, below(010000)));
	if (below(2) == 0)
		MUST(lsetxattr(name, "trusted.odd \n", value, size, 0));
	if ((type == S_IFREG || type == S_IFDIR) && below(3) > 0)
		MUST(lsetxattr(name, "user.note", value, size, 0));
	if (type != S_IFLNK && below(4) == 0)
		set_acl(name, "system.posix_acl_access");
	if (type == S_IFDIR && below(3) == 0)
		set_acl(name, "system.posix_acl_default");
	if (type == S_IFREG && below(4) == 0)
		MUST(lsetxattr(name, "security.capability", capability, sizeof(capability), 0));
	MUST(utimensat(AT_FDCWD, name, (struct timespec[]){ time, time }, AT_SYMLINK_NOFOLLOW));
}

static void make_file(const char *name)
{
	int file = (int)MUST(open(name, O_RDWR | O_CREAT | O_EXCL, 0600));
	uint32_t span = below(16) == 0 ? 1200000 : 5000;

	for (uint32_t pieces = below(4); pieces > 0; pieces--)
		MUST(pwrite(file, name, strlen(name), below(span)));
	if (below(4) == 0)
		MUST(ftruncate(file, below(span)));
	if (linked_count < LINKED_MAX && below(4) == 0)
		linked[linked_count++] = file;
	else
		close(file);
	decorate(name, S_IFREG);
}

static void make_link(const char *name, int depth)
{
	static const char *const ends[] = { "", "/file", "/file", "/directory", "/missing" };
	char target[PATH_MAX] = "";

	if (below(2) == 0) {
		strcpy(target, outside);
	} else {
		for (int level = 0; level <= depth; level++)
			strcat(target, "../");
		strcat(target, basename(outside));
	}
	MUST(symlink(strcat(target, ends[below(COUNT(ends))]), name));
	decorate(name, S_IFLNK);
}

/* No driver has the major number 60, and 0:0 is the whiteout of overlayfs. */
static void make_node(const char *name)
{
	static const mode_t types[] = { S_IFIFO, S_IFIFO, S_IFSOCK, S_IFCHR, S_IFCHR, S_IFBLK };
	mode_t type = types[below(COUNT(types))];

	MUST(mknod(name, type, type == S_IFCHR && below(2) == 0 ? 0 : makedev(60, below(4))));
	decorate(name, type);
}

static void make_entry(const char *name, int depth)
{
	uint32_t kind = below(10);

	if (kind < 3)
		make_link(name, depth);
	else if (kind < 5)
		make_node(name);
	else if (kind == 5 && linked_count > 0)
		MUST(linkat(linked[below(linked_count)], "", AT_FDCWD, name, AT_EMPTY_PATH));
	else
		make_file(name);
}

static void descend(const char *name)
{
	MUST(mkdir(name, 0700));
	MUST(chdir(name));
}

static void ascend(const char *name)
{
	MUST(chdir(".."));
	decorate(name, S_IFDIR);
}

static void fill(int depth, int levels)
{
	for (size_t i = 0; i < COUNT(NAMES); i++) {
		if (i > 1 && below(2) == 0)
			continue;
		if (levels > 0 && (i == 1 || below(5) == 0)) {
			descend(NAMES[i]);
			fill(depth + 1, levels - 1);
			ascend(NAMES[i]);
		} else {
			make_entry(NAMES[i], depth);
		}
	}
}

void generate(const char *beside)
{
	char longest[NAME_MAX + 1] = "";

	outside = beside;
	fill(0, LEVELS);
	/* These paths are longer than PATH_MAX. */
	memset(longest, 'n', NAME_MAX);
	for (int level = 0; level < LONG_LEVELS; level++)
		descend(longest);
	fill(LONG_LEVELS, 1);
	for (int level = 0; level < LONG_LEVELS; level++)
		ascend(longest);
}

void generate_decoy(const char *name, int depth, const char *beside)
{
	outside = beside;
	/* The walker may have deleted earlier decoys, so none gets a further name. */
	while (linked_count > 0)
		close(linked[--linked_count]);
	if (below(6) == 0) {
		descend(name);
		ascend(name);
	} else {
		make_entry(name, depth);
	}
}

void generate_chain(long levels)
{
	while (levels-- > 0)
		descend("d");
}
