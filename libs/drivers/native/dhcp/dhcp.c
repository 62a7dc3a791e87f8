/*
 * dhcp [OPTION]... RECORD LOG ORDER RESOLV-CONF HOSTNAME SERVERS SEARCH DOMAIN [INTERFACE IPV4 GATEWAY4 IPV6 GATEWAY6]...
 *
 * Configures the network of the application container whose first process is LXC_PID, and keeps its leases until that process ends.
 * It returns when the static addresses are set, and goes on in the background, where it does not depend on the daemon.
 *
 * An address is "auto", "none" or in CIDR form; a gateway is "auto", "none" or an address. SERVERS and SEARCH are lists with spaces:
 * unless empty, they replace what the network offers. RECORD gets its process. ORDER is the file that init.c waits on.
 *
 * --hosts=FILE --template=FILE   see dhcp-hosts.c
 * --options=LIST                 further options for RESOLV-CONF
 * --resolver                     see dns-resolver.c
 * --names=LIST                   NAME=INSTANCE: the resolver answers with the addresses of that instance
 * --mesh=LIST                    the interfaces on mesh networks
 *
 * The container and its neighbours can send it any packet. So it can open no file once it listens, and has one capability: to
 * configure the container's network. It joins no other namespace than that and the user namespace, so the container cannot see it.
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <linux/capability.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/random.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "dhcp.h"
#include "dns.h"
#include "sidecar.h"

enum { RECORD = 2, LOG, ORDER, RESOLV_CONF, HOSTNAME, SERVERS, SEARCH, DOMAIN, FIRST_INTERFACE, WORDS_EACH = 5 };
enum {
	/* The command starts without an IPv4 address after this time. */
	READY_WAIT_MS = 5000,
	PAUSE_MS_FIRST = 250,
	PAUSE_MS_MAX = 16000,
	/* A flood of packets must not cost the host more than a little CPU time. */
	PACKET_PAUSE_US = 1000,
	PAUSE_PER_WORK = 9,
	PACKET_PAUSE_US_MAX = 200000,
	NOBODY = 65534,
};

static struct interface *interfaces;
static int interface_count;
static struct shared_file resolv_conf;

/* An empty text if it is not given. The saved arguments of earlier releases have none. */
static struct {
	const char *hosts, *template, *resolver_options, *mesh, *names;
	bool has_resolver;
} options = { "", "", "", "", "", false };

static int open_file(const char *path, int flags)
{
	int fd = open(path, O_WRONLY | O_CLOEXEC | O_NOFOLLOW | flags, 0640);

	if (fd < 0)
		fail("open %s", path);
	return fd;
}

/* A host without IPv6 does not have these files. */
static void switch_off(const struct interface *interface, const char *setting)
{
	char path[128];

	snprintf(path, sizeof(path), "/proc/sys/net/ipv6/conf/%s/%s", interface->name, setting);
	int fd = open(path, O_WRONLY | O_CLOEXEC);

	if (fd < 0 && errno == ENOENT)
		return;
	if (fd < 0 || write(fd, "0", 1) != 1)
		fail("write %s", path);
	close(fd);
}

static bool is(const char *word, const char *other)
{
	return strcmp(word, other) == 0;
}

static void take_value(const char *word, const char *name, const char **value)
{
	if (strncmp(word, name, strlen(name)) == 0)
		*value = word + strlen(name);
}

/* Returns their number. */
static int take_options(char **words)
{
	int count = 0;

	for (; words[count] != NULL && strncmp(words[count], "--", 2) == 0; count++) {
		take_value(words[count], "--hosts=", &options.hosts);
		take_value(words[count], "--template=", &options.template);
		take_value(words[count], "--options=", &options.resolver_options);
		take_value(words[count], "--mesh=", &options.mesh);
		take_value(words[count], "--names=", &options.names);
		options.has_resolver |= is(words[count], "--resolver");
	}
	return count;
}

static bool has_word(const char *list, const char *word)
{
	for (size_t length; (length = strcspn(list += strspn(list, " "), " ")) > 0; list += length) {
		if (length == strlen(word) && memcmp(list, word, length) == 0)
			return true;
	}
	return false;
}

static void set_static(struct interface *interface, int family, char *address, const char *gateway)
{
	struct client *client = family == AF_INET ? &interface->v4 : &interface->v6;
	char *slash = strchr(address, '/');
	uint8_t bytes[16] = { 0 };

	if (slash == NULL)
		return;
	*slash = '\0';
	if (inet_pton(family, address, bytes) != 1 || address_set(interface->index, family, bytes, (int)number_of(slash + 1, "prefix"), FOREVER) < 0)
		fail("%s: set the address %s", interface->name, address);
	memcpy(client->address, bytes, sizeof(bytes));
	client->is_bound = true;
	if (inet_pton(family, gateway, bytes) != 1)
		return;
	if (route_set(interface, family, NULL, 0, bytes) < 0)
		fail("%s: set the gateway %s", interface->name, gateway);
	if (family == AF_INET)
		memcpy(interface->gateway, bytes, sizeof(interface->gateway));
}

/* LXC leaves the loopback interface down in a container without NICs, and a NIC that is added later is down too. */
static void bring_up(const char *name, int sock)
{
	struct ifreq request = { 0 };

	snprintf(request.ifr_name, sizeof(request.ifr_name), "%s", name);
	if (ioctl(sock, SIOCGIFFLAGS, &request) < 0)
		fail("%s: read the flags", name);
	request.ifr_flags |= IFF_UP;
	if (ioctl(sock, SIOCSIFFLAGS, &request) < 0)
		fail("%s: bring it up", name);
}

/* Returns false for an interface that the container has renamed or deleted. */
static bool set_up(struct interface *interface, char **words, int sock)
{
	struct ifreq request = { 0 };
	struct client idle = { .socket = -1, .due_ms = NEVER, .pause_ms = PAUSE_MS_FIRST };

	interface->name = words[0];
	interface->is_mesh = has_word(options.mesh, words[0]);
	interface->index = (int)if_nametoindex(words[0]);
	snprintf(request.ifr_name, sizeof(request.ifr_name), "%s", words[0]);
	if (interface->index == 0 || ioctl(sock, SIOCGIFHWADDR, &request) < 0)
		return false;
	memcpy(interface->mac, request.ifr_hwaddr.sa_data, sizeof(interface->mac));
	bring_up(words[0], sock);
	interface->v4 = interface->v6 = idle;
	interface->adverts = -1;
	if (is(words[1], "auto")) {
		interface->v4.socket = dhcp4_open(interface);
		interface->v4.wants_routes = !is(words[2], "none");
		interface->v4.due_ms = 0;
	}
	if (is(words[3], "auto")) {
		interface->v6.socket = dhcp6_open(interface);
		interface->adverts = adverts_open(interface);
	} else {
		switch_off(interface, is(words[3], "none") ? "accept_ra" : "autoconf");
	}
	if (!is(words[4], "auto"))
		switch_off(interface, "accept_ra_defrtr");
	set_static(interface, AF_INET, words[1], words[2]);
	set_static(interface, AF_INET6, words[3], words[4]);
	return true;
}

static void drop_privileges(const struct task *init, char *record)
{
	struct __user_cap_header_struct head = { .version = _LINUX_CAPABILITY_VERSION_3 };
	struct __user_cap_data_struct capabilities[2] = { { .effective = 1 << CAP_NET_ADMIN, .permitted = 1 << CAP_NET_ADMIN } };
	struct rlimit size = { FILE_BYTES_MAX, FILE_BYTES_MAX }, none = { 0, 0 };
	int namespaces = task_namespaces(init->pid);

	/* Only root of the host may enter the directory of the record. */
	if (namespaces < 0 || chroot(dirname(record)) < 0 || chdir("/") < 0 || prctl(PR_SET_KEEPCAPS, 1) < 0)
		fail("leave the files of the host");
	namespaces &= CLONE_NEWUSER;
	task_join(init, namespaces, namespaces == 0 ? NOBODY : 0, namespaces == 0 ? NOBODY : 0);
	if (syscall(SYS_capset, &head, capabilities) < 0 || prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) < 0 || prctl(PR_SET_DUMPABLE, 0) < 0 ||
	    setrlimit(RLIMIT_FSIZE, &size) < 0 || setrlimit(RLIMIT_NPROC, &none) < 0)
		fail("drop privileges");
	signal(SIGXFSZ, SIG_IGN);
}

/* Adds the words that the list does not have yet, each with a space after it. The list begins with a space. */
static void add_words(char *list, size_t size, const char *words)
{
	char word[NAMES_BYTES + 3];

	for (size_t length; (length = strcspn(words += strspn(words, " "), " ")) > 0; words += length) {
		snprintf(word, sizeof(word), " %.*s ", (int)length, words);
		if (strstr(list, word) == NULL && strlen(list) + strlen(word) < size)
			strcat(list, word + 1);
	}
}

static void write_resolv_conf(char **argv)
{
	char servers[512] = " ", search[1024] = " ", text[8192];
	int used = 0;
	const char *fixed = options.has_resolver ? DNS_ADDRESS : argv[SERVERS];

	add_words(servers, sizeof(servers), fixed);
	/* The last of the lines "domain" and "search" counts, so the domain is searched too. */
	add_words(search, sizeof(search), argv[DOMAIN]);
	add_words(search, sizeof(search), argv[SEARCH]);
	for (int i = 0; i < interface_count * 3; i++) {
		const struct interface *interface = &interfaces[i % interface_count];
		const struct resolver *sources[] = { &interface->v4.resolver, &interface->v6.resolver, &interface->advertised };
		const struct resolver *source = sources[i / interface_count];

		for (int server = 0; server < SERVERS_MAX && *fixed == '\0'; server++)
			add_words(servers, sizeof(servers), source->servers[server]);
		if (*argv[SEARCH] == '\0')
			add_words(search, sizeof(search), source->search);
	}
	for (char *server = strtok(servers, " "); server != NULL; server = strtok(NULL, " "))
		used += sprintf(text + used, "nameserver %s\n", server);
	if (*argv[DOMAIN] != '\0')
		used += sprintf(text + used, "domain %.255s\n", argv[DOMAIN]);
	if (search[1] != '\0')
		used += sprintf(text + used, "search%.*s\n", (int)strlen(search) - 1, search);
	sprintf(text + used, "options edns0%s%.512s\n", *options.resolver_options == '\0' ? "" : " ", options.resolver_options);
	shared_file_write(&resolv_conf, text);
}

/* Returns when the client has to be looked at again. */
static long long send_if_due(struct interface *interface, struct client *client, void (*send_first)(struct interface *))
{
	if (client->socket < 0)
		return NEVER;
	if (client->due_ms > uptime_ms())
		return client->due_ms;
	/* A repeated message keeps its number, so a slow answer to an earlier one still counts. */
	while (client->exchange == 0) {
		if (getrandom(&client->exchange, sizeof(client->exchange), 0) < 0)
			fail("get a random number");
	}
	send_first(interface);
	client->due_ms = uptime_ms() + client->pause_ms;
	client->pause_ms = client->pause_ms * 3 / 2 > PAUSE_MS_MAX ? PAUSE_MS_MAX : client->pause_ms * 3 / 2;
	return client->due_ms;
}

static void receive(const struct pollfd *wait, struct interface *interface, void (*take)(struct interface *, const uint8_t *, size_t))
{
	uint8_t packet[PACKET_BYTES];
	ssize_t size = wait->revents == 0 ? -1 : recv(wait->fd, packet, sizeof(packet), 0);

	if (size > 0)
		take(interface, packet, (size_t)size);
}

static long long earlier(long long a, long long b)
{
	return a < b ? a : b;
}

/* It is outside the container's CPU limits, so it keeps itself to a tenth of a core. */
static void rest(void)
{
	static long long before_us = -1;
	struct timespec used = { 0 };

	clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &used);
	long long used_us = used.tv_sec * 1000000LL + used.tv_nsec / 1000;
	long long pause_us = before_us < 0 ? 0 : (used_us - before_us) * PAUSE_PER_WORK;

	before_us = used_us;
	usleep((useconds_t)(pause_us < PACKET_PAUSE_US ? PACKET_PAUSE_US : earlier(pause_us, PACKET_PAUSE_US_MAX)));
}

static void serve(const struct task *init, int order, char **argv)
{
	struct pollfd *waits = calloc((size_t)interface_count * 3 + 1 + DNS_WAITS_MAX, sizeof(*waits));
	long long ready_by = uptime_ms() + READY_WAIT_MS;

	if (waits == NULL)
		fail("allocate memory");
	for (;; rest()) {
		struct pollfd *wait = waits;
		long long next = uptime_ms() + 3600 * 1000;
		bool are_bound = true;

		*wait++ = (struct pollfd){ .fd = init->pidfd, .events = POLLIN };
		for (struct interface *one = interfaces; one < interfaces + interface_count; one++) {
			next = earlier(next, earlier(send_if_due(one, &one->v4, dhcp4_send), send_if_due(one, &one->v6, dhcp6_send)));
			are_bound &= one->v4.socket < 0 || one->v4.is_bound;
			*wait++ = (struct pollfd){ .fd = one->v4.socket, .events = POLLIN };
			*wait++ = (struct pollfd){ .fd = one->v6.socket, .events = POLLIN };
			*wait++ = (struct pollfd){ .fd = one->adverts, .events = POLLIN };
		}
		struct pollfd *queries = wait;

		if (options.has_resolver)
			wait += dns_waits(queries, &next);
		write_resolv_conf(argv);
		hosts_write(interfaces, interface_count);
		if (ready_by != NEVER && (are_bound || uptime_ms() >= ready_by)) {
			if (!are_bound)
				complain("no DHCP server answered in %d s; the command starts without an IPv4 address", READY_WAIT_MS / 1000);
			if (pwrite(order, "1", 1, ORDER_NETWORK) != 1)
				complain("cannot report that the network is ready: %m");
			ready_by = NEVER;
		}
		next = earlier(next, ready_by) - uptime_ms();
		if (poll(waits, (nfds_t)(wait - waits), next < 0 ? 0 : (int)next) < 0 && errno != EINTR)
			fail("wait for packets");
		if (waits[0].revents != 0)
			return;
		for (int i = 0; i < interface_count; i++) {
			receive(&waits[1 + i * 3], &interfaces[i], dhcp4_take);
			receive(&waits[2 + i * 3], &interfaces[i], dhcp6_take);
			receive(&waits[3 + i * 3], &interfaces[i], adverts_take);
		}
		if (options.has_resolver)
			dns_serve(queries);
	}
}

int command_dhcp(int argc, char **argv)
{
	struct task init;
	int option_count = take_options(argv + RECORD);

	argc -= option_count;
	argv += option_count;
	if (argc < FIRST_INTERFACE || (argc - FIRST_INTERFACE) % WORDS_EACH != 0 || getenv("LXC_PID") == NULL) {
		complain("usage: dhcp [OPTION]... RECORD LOG ORDER RESOLV-CONF HOSTNAME SERVERS SEARCH DOMAIN [INTERFACE IPV4 GATEWAY4 IPV6 GATEWAY6]...");
		return 2;
	}
	pid_t pid = (pid_t)number_of(getenv("LXC_PID"), "LXC_PID");
	int parent = go_to_background(), log = open_file(argv[LOG], O_CREAT | O_TRUNC | O_APPEND);

	/* Whoever started it reads these streams to their end. */
	for (int stream = 0; stream <= 2; stream++)
		dup2(log, stream);
	int order = open_file(argv[ORDER], 0);

	shared_file_open(&resolv_conf, argv[RESOLV_CONF]);
	if (*options.hosts != '\0')
		hosts_open(options.hosts, options.template);
	task_record_self(argv[RECORD]);
	if (task_open(&init, pid, task_start_time(pid)) < 0 || setns(init.pidfd, CLONE_NEWNET) < 0)
		fail("join the network of the container");
	int sock = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);

	if (sock < 0 || netlink_open() < 0 || (interfaces = calloc((size_t)argc, sizeof(*interfaces))) == NULL)
		fail("open sockets");
	bring_up("lo", sock);
	for (int word = FIRST_INTERFACE; word < argc; word += WORDS_EACH) {
		interfaces[interface_count] = (struct interface){ .hostname = argv[HOSTNAME], .rank = interface_count };
		if (set_up(&interfaces[interface_count], argv + word, sock))
			interface_count++;
		else
			complain("%s: the container has no such interface", argv[word]);
	}
	close(sock);
	if (options.has_resolver)
		dns_open(interfaces, interface_count, argv[SERVERS], options.names);
	drop_privileges(&init, strdup(argv[RECORD]));
	report_ready(parent);
	serve(&init, order, argv);
	return 0;
}
