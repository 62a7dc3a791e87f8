/* One line for each entry, with all that a copy must keep. Attributes and the first bytes of a file are readable. */
#define _GNU_SOURCE
#include <err.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "trees.h"

enum { SHOWN_BYTES = 16, INODES_MAX = 8192, KEYS_MAX = 16 };

static char data[64 * 1024];

static void print_bytes(const char *bytes, size_t size)
{
	for (size_t i = 0; i < size; i++) {
		unsigned char byte = (unsigned char)bytes[i];

		printf(byte > ' ' && byte < 0x7f && byte != '%' ? "%c" : "%%%02x", byte);
	}
}

/* Names of one file get the same number. */
static int link_group(ino_t inode)
{
	static ino_t seen[INODES_MAX];
	int at = 0;

	while (seen[at] != 0 && seen[at] != inode) {
		if (++at == INODES_MAX)
			errx(BROKEN, "too many hard links");
	}
	seen[at] = inode;
	return at;
}

static void print_content(const char *name)
{
	int file = (int)MUST(open(name, O_RDONLY | O_NOFOLLOW));
	uint64_t hash = 0;
	long size = MUST(read(file, data, sizeof(data)));

	printf(" content=");
	print_bytes(data, size < SHOWN_BYTES ? (size_t)size : SHOWN_BYTES);
	for (; size > 0; size = MUST(read(file, data, sizeof(data)))) {
		for (long i = 0; i < size; i++)
			hash = hash * 31 + (unsigned char)data[i] + 1;
	}
	printf(" hash=%llx", (unsigned long long)hash);
	close(file);
}

static int by_text(const void *one, const void *other)
{
	return strcmp(*(char *const *)one, *(char *const *)other);
}

static void print_attributes(const char *name)
{
	char list[1024], *keys[KEYS_MAX];
	long length = MUST(llistxattr(name, list, sizeof(list)));
	size_t count = 0;

	for (char *key = list; key < list + length && count < KEYS_MAX; key += strlen(key) + 1)
		keys[count++] = key;
	qsort(keys, count, sizeof(*keys), by_text);
	for (size_t i = 0; i < count; i++) {
		putchar(' ');
		print_bytes(keys[i], strlen(keys[i]));
		putchar('=');
		print_bytes(data, (size_t)MUST(lgetxattr(name, keys[i], data, sizeof(data))));
	}
}

static void describe_entry(const char *name, int depth)
{
	struct stat st;

	MUST(lstat(name, &st));
	printf("%d ", depth);
	print_bytes(name, strlen(name));
	printf(" type=%o mode=%o owner=%u:%u", st.st_mode >> 12, st.st_mode & 07777, st.st_uid, st.st_gid);
	printf(" device=%lx time=%ld.%ld", st.st_rdev, st.st_mtim.tv_sec, st.st_mtim.tv_nsec);
	if (!S_ISDIR(st.st_mode) && st.st_nlink > 1)
		printf(" group=%d", link_group(st.st_ino));
	if (S_ISREG(st.st_mode))
		print_content(name);
	if (S_ISLNK(st.st_mode)) {
		printf(" target=");
		print_bytes(data, (size_t)MUST(readlink(name, data, PATH_MAX)));
	}
	print_attributes(name);
	putchar('\n');
	if (!S_ISDIR(st.st_mode))
		return;
	struct dirent **names;

	MUST(chdir(name));
	int count = list_names(AT_FDCWD, &names);

	for (int i = 0; i < count; i++)
		describe_entry(names[i]->d_name, depth + 1);
	free_names(names, count);
	MUST(chdir(".."));
}

void describe(void)
{
	describe_entry(".", 0);
}
