/*
 * fuzz sftp|dhcp|vsock|proxy|intercept SEED STEPS DIRECTORY
 *
 * Needs root. Runs in a network namespace of its own, with an empty tmpfs on DIRECTORY as its root directory, so that no random path
 * or address reaches the host. Prints "reached N" to standard error. Reports have no symbols in there: addr2line finds them.
 */
#define _GNU_SOURCE
#include <dirent.h>
#include <fcntl.h>
#include <net/if.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/socket.h>
#include <unistd.h>

#include "fuzz.h"
#include "sidecar.h"

int proc_descriptors;
static uint64_t state;

void broken(const char *file, int line, const char *condition)
{
	fail("%s:%d: expected %s", file, line, condition);
}

/* SplitMix64. */
uint64_t random_bits(void)
{
	uint64_t bits = state += 0x9e3779b97f4a7c15u;

	bits = (bits ^ bits >> 30) * 0xbf58476d1ce4e5b9u;
	bits = (bits ^ bits >> 27) * 0x94d049bb133111ebu;
	return bits ^ bits >> 31;
}

uint32_t below(uint32_t bound)
{
	return (uint32_t)(random_bits() % bound);
}

bool one_in(uint32_t count)
{
	return below(count) == 0;
}

uint64_t edge_number(void)
{
	uint64_t power;

	if (one_in(8))
		return random_bits();
	power = one_in(8) ? 0 : 1ull << below(one_in(3) ? 64 : 20);
	return power + below(5) - 2;
}

uint64_t mostly(uint64_t usual, uint32_t rarity)
{
	return one_in(rarity) ? edge_number() : usual;
}

void random_bytes(void *to, size_t size)
{
	for (size_t at = 0; at < size; at += sizeof(uint64_t)) {
		uint64_t bits = random_bits();

		memcpy((char *)to + at, &bits, size - at < sizeof(bits) ? size - at : sizeof(bits));
	}
}

size_t open_descriptor_count(const char *kind)
{
	DIR *directory = fdopendir(openat(proc_descriptors, "self/fd", O_RDONLY | O_DIRECTORY));
	size_t count = 0;

	REQUIRE(directory != NULL);
	for (struct dirent *entry; (entry = readdir(directory)) != NULL;) {
		char link[64] = "";

		if (readlinkat(dirfd(directory), entry->d_name, link, sizeof(link) - 1) > 0 && strncmp(link, kind, strlen(kind)) == 0)
			count++;
	}
	closedir(directory);
	return count;
}

static void isolate(const char *root)
{
	struct ifreq loopback = { .ifr_name = "lo", .ifr_flags = IFF_UP };
	int fd;

	proc_descriptors = open("/proc", O_PATH | O_DIRECTORY);
	REQUIRE(unshare(CLONE_NEWNS | CLONE_NEWNET) == 0 && mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) == 0);
	REQUIRE(mount("fuzz", root, "tmpfs", MS_NODEV | MS_NOSUID, "size=32m") == 0 && chroot(root) == 0 && chdir("/") == 0);
	fd = socket(AF_INET, SOCK_DGRAM, 0);
	REQUIRE(ioctl(fd, SIOCSIFFLAGS, &loopback) == 0);
	close(fd);
}

int main(int argc, char **argv)
{
	static const struct {
		const char *name;
		unsigned long (*run)(unsigned long steps);
	} targets[] = { { "sftp", fuzz_sftp }, { "dhcp", fuzz_dhcp }, { "vsock", fuzz_vsock }, { "proxy", fuzz_proxy },
			{ "intercept", fuzz_intercept }, { "dns", fuzz_dns } };

	for (size_t i = 0; argc == 5 && i < COUNT(targets); i++) {
		if (strcmp(argv[1], targets[i].name) != 0)
			continue;
		state = (uint64_t)number_of(argv[2], "seed");
		signal(SIGPIPE, SIG_IGN);
		isolate(argv[4]);
		complain("reached %lu", targets[i].run((unsigned long)number_of(argv[3], "steps")));
		/* Without the leak check at exit, which needs /proc. */
		_exit(0);
	}
	complain("usage: fuzz sftp|vsock|proxy|intercept SEED STEPS DIRECTORY");
	return 2;
}
