/*
 * proxy RECORD LOG PID START-TIME BIND LISTEN CONNECT OPTIONS
 *
 * Passes connections from the host into a container (BIND "host") or the other way (BIND "instance"). LISTEN and CONNECT
 * are addresses as "struct side" has them. OPTIONS is a list, separated by commas, of "uid=", "gid=" and "mode=" for a
 * listening socket that is a file, "security.uid=" and "security.gid=" for who connects, and "proxy-protocol".
 *
 * Returns when connections are taken, with its two processes in the background: the relay lives in the namespaces it
 * connects in, with no rights but those a client there needs; the keeper stays on the host, and when the container ends,
 * the relay ends or SIGTERM comes, it takes everything away, the socket file and RECORD too. RECORD holds the keeper's
 * process number and start time. Neither needs the daemon.
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/signalfd.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "proxy.h"
#include "sidecar.h"

/* Beside the listeners. A connection takes two. The relay is in no cgroup of the container, so nothing else bounds its memory. */
#define RELAYED_DESCRIPTORS_MAX 65536

struct options {
	/* Of the listening socket; -1 leaves what the kernel gave it. */
	uid_t uid;
	gid_t gid;
	mode_t mode;
	uid_t security_uid;
	gid_t security_gid;
	bool proxy_protocol, to_interface;
};

/* A listening socket that is a file, as far as it takes to remove it and nothing else. */
struct socket_file {
	int directory;
	const char *name;
	ino_t inode;
};

static bool is_path(const struct side *side)
{
	return side->address.any.sa_family == AF_UNIX && side->address.path.sun_path[0] != '\0';
}

static bool is_wildcard(const union address *address)
{
	return address->any.sa_family == AF_INET ? address->v4.sin_addr.s_addr == INADDR_ANY
						 : IN6_IS_ADDR_UNSPECIFIED(&address->v6.sin6_addr);
}

/* "80,90-95" */
static void parse_ports(struct side *side, char *text)
{
	char *rest;

	side->ports = calloc(65536, sizeof(*side->ports));
	if (side->ports == NULL)
		fail("memory");
	for (char *range = strtok_r(text, ",", &rest); range != NULL; range = strtok_r(NULL, ",", &rest)) {
		char *dash = strchr(range, '-');
		long long first, last;

		if (dash != NULL)
			*dash = '\0';
		first = number_of(range, "port");
		last = dash == NULL ? first : number_of(dash + 1, "port");
		for (long long port = first; port <= last && side->port_count < 65536; port++)
			side->ports[side->port_count++] = (uint16_t)port;
	}
}

static void parse_path(struct side *side, const char *path)
{
	size_t size = strlen(path);

	errno = 0;
	if (size >= sizeof(side->address.path.sun_path))
		fail("Path of socket is too long: %s", path);
	side->address.path.sun_family = AF_UNIX;
	memcpy(side->address.path.sun_path, path, size);
	side->length = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + size + 1);
	if (path[0] != '@')
		return;
	side->address.path.sun_path[0] = '\0';
	side->length--;
}

static struct side parse_side(const char *given)
{
	struct side side = { .port_count = 0 };
	char *text = strdup(given), *host = text == NULL ? NULL : strchr(text, ':'), *port;

	errno = 0;
	if (host == NULL)
		fail("Invalid address: %s", given);
	*host++ = '\0';
	if (strcmp(text, "unix") == 0) {
		parse_path(&side, host);
		return side;
	}
	side.datagrams = strcmp(text, "udp") == 0;
	port = strrchr(host, ':');
	if (port == NULL)
		fail("Invalid address: %s", given);
	*port++ = '\0';
	if (host[0] == '[') {
		host++;
		host[strcspn(host, "]")] = '\0';
	}
	side.address.any.sa_family = strchr(host, ':') == NULL ? AF_INET : AF_INET6;
	side.length = side.address.any.sa_family == AF_INET ? sizeof(side.address.v4) : sizeof(side.address.v6);
	if (side.address.any.sa_family == AF_INET6 ? inet_pton(AF_INET6, host, &side.address.v6.sin6_addr) != 1
						   : *host != '\0' && inet_pton(AF_INET, host, &side.address.v4.sin_addr) != 1)
		fail("Invalid address: %s", given);
	parse_ports(&side, port);
	return side;
}

union address side_address(const struct side *side, size_t index)
{
	union address address = side->address;

	if (address.any.sa_family == AF_INET)
		address.v4.sin_port = htons(side->ports[side->port_count == 1 ? 0 : index]);
	else if (address.any.sa_family == AF_INET6)
		address.v6.sin6_port = htons(side->ports[side->port_count == 1 ? 0 : index]);
	return address;
}

static struct options parse_options(const char *given)
{
	struct options options = { .uid = (uid_t)-1, .gid = (gid_t)-1, .mode = 0644 };
	/* The arguments stay as they are: they tell the daemon what this process does. */
	char *text = strdup(given), *rest;

	if (text == NULL)
		fail("memory");
	for (char *word = strtok_r(text, ",", &rest); word != NULL; word = strtok_r(NULL, ",", &rest)) {
		char *value = strchr(word, '=');

		value = value == NULL ? word : value + 1;
		if (strncmp(word, "uid=", 4) == 0)
			options.uid = (uid_t)number_of(value, "uid");
		else if (strncmp(word, "gid=", 4) == 0)
			options.gid = (gid_t)number_of(value, "gid");
		else if (strncmp(word, "mode=", 5) == 0)
			options.mode = (mode_t)strtoul(value, NULL, 8);
		else if (strncmp(word, "security.uid=", 13) == 0)
			options.security_uid = (uid_t)number_of(value, "security.uid");
		else if (strncmp(word, "security.gid=", 13) == 0)
			options.security_gid = (gid_t)number_of(value, "security.gid");
		else if (strcmp(word, "proxy-protocol") == 0)
			options.proxy_protocol = true;
		else if (strcmp(word, "to-interface") == 0)
			options.to_interface = true;
	}
	return options;
}

/* --- listening --- */

static size_t listener_count(const struct side *listen)
{
	return listen->port_count == 0 ? 1 : listen->port_count;
}

static int try_listen(union address address, socklen_t length, bool datagrams)
{
	int family = address.any.sa_family, on = 1, off = 0;
	int fd = socket(family, (datagrams ? SOCK_DGRAM : SOCK_STREAM) | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);

	if (fd < 0)
		return -1;
	if (family == AF_INET6)
		setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, is_wildcard(&address) ? &off : &on, sizeof(on));
	if (family != AF_UNIX && !datagrams)
		setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on));
	if (datagrams)
		datagrams_prepare(fd, family);
	if (bind(fd, &address.any, length) == 0 && (datagrams || listen(fd, SOMAXCONN) == 0))
		return fd;
	close(fd);
	return -1;
}

static int listen_at(const struct side *side, size_t index)
{
	union address address = side_address(side, index), every = { .v6 = { .sin6_family = AF_INET6 } };
	int fd;

	if (address.any.sa_family != AF_INET || !is_wildcard(&address))
		return try_listen(address, side->length, side->datagrams);
	/* "Any address" means both kinds, in whatever way it is written, as it does for Incus. */
	every.v6.sin6_port = address.v4.sin_port;
	fd = try_listen(every, sizeof(every.v6), side->datagrams);
	if (fd >= 0 || errno == EADDRINUSE)
		return fd;
	return try_listen(address, side->length, side->datagrams);
}

/* Makes room for a socket that is a file: another one goes, anything else stays. Returns its directory. */
static int clear_path(const char *path)
{
	char *directory = strdup(path), *slash = directory == NULL ? NULL : strrchr(directory, '/');
	struct stat stat;
	int fd;

	if (slash == NULL)
		fail("Invalid path of socket: %s", path);
	*(slash == directory ? slash + 1 : slash) = '\0';
	fd = open(directory, O_PATH | O_DIRECTORY | O_CLOEXEC);
	if (fd < 0)
		fail("open %s", directory);
	free(directory);
	if (lstat(path, &stat) == 0 && S_ISSOCK(stat.st_mode) && unlink(path) < 0)
		fail("remove %s", path);
	return fd;
}

/* Whoever owns the directory may have put a different file there since the socket was bound. */
static int own_socket(const char *path, const struct options *options)
{
	int fd = open(path, O_PATH | O_NOFOLLOW | O_CLOEXEC), result = -1;
	struct stat stat;

	if (fd < 0)
		return -1;
	errno = EEXIST;
	if (fstat(fd, &stat) == 0 && S_ISSOCK(stat.st_mode) && stat.st_nlink == 1)
		result = fchownat(fd, "", options->uid, options->gid, AT_EMPTY_PATH);
	close(fd);
	return result;
}

/* Opens every listener and hands it to `give`; before them, for a file, its directory. */
static void open_listeners(const struct side *listen, const struct options *options, const char *text,
			   void (*give)(int fd, void *to), void *to)
{
	const char *path = listen->address.path.sun_path;
	mode_t mask;

	if (is_path(listen))
		give(clear_path(path), to);
	/* The file is created with its mode, because chmod() would follow a link. */
	mask = umask(~options->mode & 0777);
	for (size_t i = 0; i < listener_count(listen); i++) {
		int fd = listen_at(listen, i);

		if (fd < 0)
			fail("Failed to listen on %s", text);
		if (is_path(listen) && own_socket(path, options) < 0) {
			int cause = errno;

			unlink(path);
			errno = cause;
			fail("Failed to set owner and mode of %s", path);
		}
		give(fd, to);
	}
	umask(mask);
}

struct descriptors {
	int *next;
};

static void store(int fd, void *to)
{
	*((struct descriptors *)to)->next++ = fd;
}

static void hand_over(int fd, void *to)
{
	if (send_descriptor(*(int *)to, fd) < 0)
		fail("hand over listener");
	close(fd);
}

/* Sockets belong to the network they were made in, and files to where they lie: a child goes there and sends them back. */
static void listen_inside(const struct task *task, int namespaces, const struct side *listen, const struct options *options,
			  const char *text, int *fds, size_t count)
{
	int pair[2], status;
	pid_t child;

	if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) < 0 || (child = fork()) < 0)
		fail("fork");
	if (child == 0) {
		close(pair[0]);
		task_join(task, namespaces, 0, 0);
		open_listeners(listen, options, text, hand_over, &pair[1]);
		exit(0);
	}
	close(pair[1]);
	for (size_t i = 0; i < count; i++) {
		fds[i] = receive_descriptor(pair[0]);
		/* It has said why. */
		if (fds[i] < 0)
			exit(1);
	}
	close(pair[0]);
	waitpid(child, &status, 0);
}

/* --- relaying --- */

/* What a connection takes: root there may open what it could open anyway. */
static void drop_rights(void)
{
	struct __user_cap_header_struct header = { .version = _LINUX_CAPABILITY_VERSION_3 };
	struct __user_cap_data_struct data[2] = { 0 };

	if (geteuid() == 0)
		data[0].effective = data[0].permitted = 1u << CAP_DAC_OVERRIDE | 1u << CAP_DAC_READ_SEARCH;
	if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) < 0 || syscall(SYS_capset, &header, data) < 0)
		fail("drop privileges");
}

static void __attribute__((noreturn)) relay(const struct task *task, int namespaces, const struct options *options,
					    const struct side *listen, const struct side *connect, const int *fds, int ready,
					    int log)
{
	sigset_t none;

	sigemptyset(&none);
	sigprocmask(SIG_SETMASK, &none, NULL);
	signal(SIGPIPE, SIG_IGN);
	task_join(task, namespaces, options->security_uid, options->security_gid);
	drop_rights();
	prctl(PR_SET_DUMPABLE, 0);
	/* After the change of user, which forgets it. */
	prctl(PR_SET_PDEATHSIG, SIGKILL);
	for (size_t i = 0; i < listener_count(listen); i++) {
		struct listener *listener = calloc(1, sizeof(*listener));

		if (listener == NULL)
			fail("memory");
		*listener = (struct listener){ .watched = { listen->datagrams ? datagrams_arrive : relay_accept, fds[i] },
					       .target = side_address(connect, i),
					       .target_length = connect->length,
					       .target_datagrams = connect->datagrams,
					       .proxy_protocol = options->proxy_protocol,
					       .to_interface = options->to_interface };
		relay_watch(&listener->watched, EPOLLIN);
	}
	dup2(log, STDOUT_FILENO);
	dup2(log, STDERR_FILENO);
	close(log);
	complain("Status: Started");
	report_ready(ready);
	relay_run();
}

/* --- keeping --- */

static void remove_socket(const struct socket_file *file)
{
	struct stat stat;

	if (file->directory >= 0 && fstatat(file->directory, file->name, &stat, AT_SYMLINK_NOFOLLOW) == 0 &&
	    stat.st_ino == file->inode)
		unlinkat(file->directory, file->name, 0);
}

/* Waits for whatever comes first: the end of the container, that of the relay, or the wish of the daemon. */
static void wait_for_end(const struct task *task, pid_t relay_pid, const sigset_t *signals)
{
	struct pollfd ends[] = { { task->pidfd, POLLIN, 0 },
				 { (int)syscall(SYS_pidfd_open, relay_pid, 0), POLLIN, 0 },
				 { signalfd(-1, signals, SFD_CLOEXEC), POLLIN, 0 } };

	while (poll(ends, 3, -1) < 0 && errno == EINTR)
		;
	kill(relay_pid, SIGKILL);
	waitpid(relay_pid, NULL, 0);
}

static void limit_descriptors(size_t listeners)
{
	rlim_t wanted = listeners + RELAYED_DESCRIPTORS_MAX;
	struct rlimit files;

	if (getrlimit(RLIMIT_NOFILE, &files) < 0)
		return;
	files.rlim_cur = wanted < files.rlim_max ? wanted : files.rlim_max;
	setrlimit(RLIMIT_NOFILE, &files);
}

static void __attribute__((noreturn)) keep(char **argv, const struct task *task, int ready)
{
	bool inside = strcmp(argv[6], "instance") == 0;
	struct side listen = parse_side(argv[7]), connect = parse_side(argv[8]);
	struct options options = parse_options(argv[9]);
	struct socket_file file = { .directory = -1 };
	size_t count = listener_count(&listen) + (is_path(&listen) ? 1 : 0);
	int *fds = calloc(count, sizeof(*fds)), namespaces = task_namespaces(task->pid), log;
	/* Files are looked up in the mount namespace; for anything else there is no need to be there. */
	int listen_where = (CLONE_NEWUSER | CLONE_NEWNET | (is_path(&listen) ? CLONE_NEWNS : 0)) & namespaces;
	int connect_where = (CLONE_NEWUSER | CLONE_NEWNET | (is_path(&connect) ? CLONE_NEWNS : 0)) & namespaces;
	struct stat stat;
	sigset_t signals;
	pid_t child;

	if (fds == NULL || namespaces < 0)
		fail("instance is not running");
	if (chdir("/") < 0)
		fail("enter /");
	limit_descriptors(count);
	log = open(argv[3], O_WRONLY | O_CREAT | O_TRUNC | O_APPEND | O_CLOEXEC, 0640);
	if (log < 0)
		fail("open %s", argv[3]);
	sigemptyset(&signals);
	sigaddset(&signals, SIGTERM);
	sigprocmask(SIG_BLOCK, &signals, NULL);
	task_record_self(argv[2]);
	if (inside)
		listen_inside(task, listen_where, &listen, &options, argv[7], fds, count);
	else
		open_listeners(&listen, &options, argv[7], store, &(struct descriptors){ fds });
	if (is_path(&listen)) {
		file = (struct socket_file){ .directory = *fds++, .name = strrchr(argv[7], '/') + 1 };
		if (fstatat(file.directory, file.name, &stat, AT_SYMLINK_NOFOLLOW) == 0)
			file.inode = stat.st_ino;
	}
	child = fork();
	if (child == 0) {
		/* Nothing of the host's files goes along. */
		close(file.directory);
		relay(task, inside ? 0 : connect_where, &options, &listen, &connect, fds, ready, log);
	}
	close(ready);
	for (size_t i = 0; i < listener_count(&listen); i++)
		close(fds[i]);
	dup2(log, STDOUT_FILENO);
	dup2(log, STDERR_FILENO);
	if (child > 0)
		wait_for_end(task, child, &signals);
	remove_socket(&file);
	unlink(argv[2]);
	exit(0);
}

int command_proxy(int argc, char **argv)
{
	struct task task;

	errno = 0;
	if (argc != 10) {
		complain("usage: proxy RECORD LOG PID START-TIME BIND LISTEN CONNECT OPTIONS");
		return 2;
	}
	int ready = go_to_background();

	if (task_open(&task, (pid_t)number_of(argv[4], "pid"), strtoull(argv[5], NULL, 10)) < 0)
		fail("instance is not running");
	keep(argv, &task, ready);
}
