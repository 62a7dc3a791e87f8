/*
 * floating DIRECTORY
 *
 * Holds addresses on a LAN for the daemon, and answers each line of standard input with one, "ok", "late" or an error:
 *
 *   hold INTERFACE ADDRESS UNTIL    UNTIL is in milliseconds of CLOCK_MONOTONIC, so a late order extends nothing. 0 is for ever.
 *   hold INTERFACE ADDRESS UNTIL MS If the input ends before UNTIL, it becomes a watched hold for MS milliseconds.
 *   watch INTERFACE ADDRESS UNTIL   A hold that gives way: it ends as soon as a different host has the address.
 *   drop INTERFACE ADDRESS
 *
 * The kernel ends a hold by the address's lifetime, whatever becomes of this process. It may be a second late, so this process also
 * deletes the address on time. A new address is announced by gratuitous ARP or an unsolicited neighbour advertisement.
 *
 * At the end of the input, a detached process goes on with the watched holds. Each has a mark in DIRECTORY, which the process of the
 * next daemon deletes when it takes charge of the address.
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "dhcp.h"
#include "lan.h"
#include "sidecar.h"

enum { ANNOUNCEMENTS = 5, ANNOUNCE_PAUSE_MS = 500, LOOK_MS = 200, LOOKS_PER_PROBE = 5, LOOKS_AFTER_CARRIER = 3 };
enum { ORDERS, CLAIMS_4, CLAIMS_6, INPUTS };

struct hold {
	struct place place;
	long long until_ms, after_crash_ms, announce_ms, look_ms;
	int announcements;
	bool is_watched;
	unsigned looks;
	/* After a loss of carrier, the host has the address again when this reaches 0. */
	int looks_to_return;
	/* Open only in the detached process. */
	int mark;
};

static struct hold *holds;
static size_t hold_count;
static const char *directory;
static struct pollfd inputs[INPUTS] = { { STDIN_FILENO, POLLIN, 0 }, { -1, POLLIN, 0 }, { -1, POLLIN, 0 } };

static struct hold *find_hold(const struct place *place)
{
	for (struct hold *hold = holds; hold < holds + hold_count; hold++)
		if (lan_is_same(&hold->place, place))
			return hold;
	return NULL;
}

static const char *mark_of(const struct place *place)
{
	static char path[PATH_MAX];
	char address[INET6_ADDRSTRLEN] = "";

	inet_ntop(place->family, place->address, address, sizeof(address));
	snprintf(path, sizeof(path), "%s/floating.%s", directory, address);
	return path;
}

static bool is_relieved(const struct hold *hold)
{
	struct stat mark;

	return hold->mark >= 0 && fstat(hold->mark, &mark) == 0 && mark.st_nlink == 0;
}

/* Leaves the address as it is. */
static void forget(struct hold *hold)
{
	*hold = holds[--hold_count];
}

static int set_lifetime(const struct place *place, long long seconds)
{
	return floating_address_set(place->index, place->family, place->address, (uint32_t)seconds);
}

static long long seconds_until(long long until_ms)
{
	return until_ms == 0 ? UINT32_MAX : (until_ms - lan_now_ms()) / 1000;
}

static int drop(struct place place)
{
	struct hold *hold = find_hold(&place);
	bool is_marked = hold == NULL || hold->mark >= 0;

	if (hold != NULL)
		forget(hold);
	if (set_lifetime(&place, 0) < 0 && errno != EADDRNOTAVAIL && errno != ENODEV)
		return -1;
	if (is_marked)
		unlink(mark_of(&place));
	return 0;
}

static int hold_until(const struct place *place, long long until_ms, bool is_watched, long long after_crash_ms)
{
	struct hold *hold = find_hold(place);
	long long seconds;

	errno = ENETDOWN;
	if (!place->is_running)
		return -1;
	errno = ETIME;
	seconds = seconds_until(until_ms);
	if (seconds < 1 || set_lifetime(place, seconds) < 0)
		return -1;
	if (hold == NULL) {
		holds = reallocarray(holds, hold_count + 1, sizeof(*holds));
		if (holds == NULL)
			fail("allocate");
		hold = &holds[hold_count++];
		*hold = (struct hold){ .announcements = ANNOUNCEMENTS, .mark = -1 };
		unlink(mark_of(place));
	}
	hold->place = *place;
	hold->until_ms = until_ms;
	hold->is_watched = is_watched;
	hold->after_crash_ms = after_crash_ms;
	hold->looks_to_return = 0;
	return 0;
}

static int obey(const char *line)
{
	char verb[8], interface[32], address[64];
	long long until_ms, after_crash_ms = 0;
	struct place place;
	int words = sscanf(line, "%7s %31s %63s %lld %lld", verb, interface, address, &until_ms, &after_crash_ms);

	if (words >= 4 && (strcmp(verb, "hold") == 0 || strcmp(verb, "watch") == 0))
		return lan_find(&place, interface, address) < 0 ? -1 : hold_until(&place, until_ms, strcmp(verb, "watch") == 0, after_crash_ms);
	if (words == 3 && strcmp(verb, "drop") == 0)
		return lan_find(&place, interface, address) == 0 ? drop(place) : errno == ENODEV ? 0 : -1;
	errno = EINVAL;
	return -1;
}

/* Asks for a rival, whose announcement a split LAN may have lost. Returns -1 if the hold cannot go on. */
static int look(struct hold *hold)
{
	if (lan_refresh(&hold->place) < 0)
		return -1;
	if (!hold->place.is_running) {
		set_lifetime(&hold->place, 0);
		hold->looks_to_return = LOOKS_AFTER_CARRIER;
		hold->announcements = ANNOUNCEMENTS;
		return 0;
	}
	if (hold->looks_to_return > 0 && --hold->looks_to_return == 0) {
		long long seconds = seconds_until(hold->until_ms);

		return seconds < 1 ? -1 : set_lifetime(&hold->place, seconds);
	}
	if (hold->looks_to_return > 0 || ++hold->looks % LOOKS_PER_PROBE == 0)
		lan_speak(&hold->place, false);
	return 0;
}

/* Ends, watches and announces holds. Returns the milliseconds until the next of that, or -1. */
static int keep_time(void)
{
	long long now = lan_now_ms(), next = now + 3600000;

	for (size_t at = hold_count; at-- > 0;) {
		struct hold *hold = &holds[at];
		bool is_due = hold->is_watched && hold->look_ms <= now;

		if (is_relieved(hold)) {
			forget(hold);
			continue;
		}
		if ((hold->until_ms != 0 && hold->until_ms <= now) || (is_due && look(hold) < 0)) {
			drop(hold->place);
			continue;
		}
		if (is_due)
			hold->look_ms = now + LOOK_MS;
		if (hold->is_watched && hold->look_ms < next)
			next = hold->look_ms;
		if (hold->until_ms != 0 && hold->until_ms < next)
			next = hold->until_ms;
		if (hold->announcements == 0 || hold->looks_to_return > 0)
			continue;
		if (hold->announce_ms <= now) {
			lan_speak(&hold->place, true);
			hold->announcements--;
			hold->announce_ms = now + ANNOUNCE_PAUSE_MS;
		}
		if (hold->announce_ms < next)
			next = hold->announce_ms;
	}
	return hold_count == 0 ? -1 : (int)(next - now);
}

/* Every ARP packet would wake this process, so it listens only while it watches. */
static void listen_if_watching(struct pollfd *input, int family)
{
	bool is_watching = false;

	for (size_t at = 0; at < hold_count; at++)
		is_watching |= holds[at].is_watched && holds[at].place.family == family;
	if (is_watching && input->fd < 0)
		input->fd = lan_listen(family);
	if (!is_watching && input->fd >= 0) {
		close(input->fd);
		input->fd = -1;
	}
}

static void give_way(int listener)
{
	struct place claim;
	struct hold *hold = lan_hear(listener, &claim) ? find_hold(&claim) : NULL;

	if (hold != NULL && hold->is_watched && !is_relieved(hold) && !lan_is_own(claim.mac))
		drop(hold->place);
}

/* Returns only in the detached process. */
static void detach(void)
{
	int detached[2];
	pid_t child;
	char byte;

	for (size_t at = hold_count; at-- > 0;) {
		/* If this fails, the hold ends with its lease. */
		if (holds[at].after_crash_ms > 0 && holds[at].until_ms > lan_now_ms())
			hold_until(&holds[at].place, lan_now_ms() + holds[at].after_crash_ms, true, 0);
		if (!holds[at].is_watched) {
			forget(&holds[at]);
			continue;
		}
		holds[at].mark = open(mark_of(&holds[at].place), O_RDONLY | O_CREAT | O_CLOEXEC, 0600);
		/* Nothing could end the watch, so a different member gets the address. */
		if (holds[at].mark < 0)
			drop(holds[at].place);
	}
	if (hold_count == 0)
		exit(0);
	if (pipe(detached) < 0 || (child = fork()) < 0)
		fail("detach");
	if (child == 0)
		setsid();
	close(detached[1]);
	/* The process group is killed when its leader ends. */
	if (child > 0)
		exit(read(detached[0], &byte, 1) < 0);
	for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++)
		dup2(detached[0], fd);
	signal(SIGTERM, SIG_DFL);
	inputs[ORDERS].fd = -1;
}

/* Returns false at the end of the input. */
static bool read_orders(void)
{
	static char buffer[4096];
	static size_t used;
	ssize_t got = read(STDIN_FILENO, buffer + used, sizeof(buffer) - used);
	char *end;

	if (got <= 0)
		return false;
	for (used += (size_t)got; (end = memchr(buffer, '\n', used)) != NULL; memmove(buffer, end + 1, used)) {
		*end = '\0';
		dprintf(STDOUT_FILENO, "%s\n", obey(buffer) == 0 ? "ok" : errno == ETIME ? "late" : strerror(errno));
		used -= (size_t)(end + 1 - buffer);
	}
	return true;
}

int command_floating(int argc, char **argv)
{
	if (argc < 3)
		fail("usage: floating RUN-DIR");
	directory = argv[2];
	/* When the daemon crashes, these come before the end of the input. */
	signal(SIGTERM, SIG_IGN);
	signal(SIGPIPE, SIG_IGN);
	lan_open();
	if (netlink_open() < 0)
		fail("open netlink");
	for (;;) {
		int pause_ms = keep_time();

		if (hold_count == 0 && inputs[ORDERS].fd < 0)
			return 0;
		listen_if_watching(&inputs[CLAIMS_4], AF_INET);
		listen_if_watching(&inputs[CLAIMS_6], AF_INET6);
		if (poll(inputs, INPUTS, pause_ms) <= 0)
			continue;
		for (int at = CLAIMS_4; at <= CLAIMS_6; at++)
			if (inputs[at].revents != 0)
				give_way(inputs[at].fd);
		if (inputs[ORDERS].revents != 0 && !read_orders())
			detach();
	}
}
