/*
 * incus-sidecar vsock RECORD LOG device|kernel QEMU-SOCKET AGENT-SOCKET GUEST-API-DIR NAME CID [PORT PID START-TIME]
 *
 * Stands between a VM's vsock and the unix sockets of the host: a connection to AGENT-SOCKET reaches the
 * agent in the guest, and a connection of the guest to the host reaches the socket `sock` in GUEST-API-DIR, where the
 * first line is NAME. "kernel" uses the vsock device of the host's kernel, "device" is one for QEMU.
 *
 * Returns when QEMU may connect, with a process in the background that ends with QEMU and needs no daemon. It prints the
 * port of the host that the guest has to use. RECORD holds the number and start time of the process.
 *
 * With "kernel", a successor gets the PORT that the guest knows and the process of QEMU, which does not connect again.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <linux/capability.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "proxy.h"
#include "sidecar.h"
#include "vsock.h"

/* A user without any rights, on every Linux. */
#define NOBODY 65534

static int listen_at(const char *path)
{
	struct sockaddr_un address = { .sun_family = AF_UNIX };
	int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);

	errno = 0;
	if (strlen(path) >= sizeof(address.sun_path))
		fail("Path of socket is too long: %s", path);
	strcpy(address.sun_path, path);
	if (unlink(path) < 0 && errno != ENOENT)
		fail("remove %s", path);
	if (fd < 0 || bind(fd, (struct sockaddr *)&address, sizeof(address)) < 0 || listen(fd, SOMAXCONN) < 0)
		fail("listen at %s", path);
	return fd;
}

/* What a guest sends is looked at by this process: it may do nothing but that. */
static void drop_rights(const char *folder)
{
	struct __user_cap_header_struct header = { .version = _LINUX_CAPABILITY_VERSION_3 };
	struct __user_cap_data_struct none[2] = { 0 };

	if (geteuid() == 0 && (chroot(folder) < 0 || chdir("/") < 0 || setgroups(0, NULL) < 0 ||
			       setresgid(NOBODY, NOBODY, NOBODY) < 0 || setresuid(NOBODY, NOBODY, NOBODY) < 0))
		fail("drop privileges");
	if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) < 0 || syscall(SYS_capset, &header, none) < 0)
		fail("drop privileges");
	prctl(PR_SET_DUMPABLE, 0);
}

/* --- with the device of the kernel --- */

/* Returns a listener for the guest, and its port in `address`. */
static int listen_for_guest(struct sockaddr_vm *address, unsigned port)
{
	socklen_t length = sizeof(*address);
	int fd = socket(AF_VSOCK, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);

	*address = (struct sockaddr_vm){ .svm_family = AF_VSOCK, .svm_cid = VMADDR_CID_ANY, .svm_port = port };
	if (fd < 0 || bind(fd, (struct sockaddr *)address, length) < 0 || listen(fd, SOMAXCONN) < 0 ||
	    getsockname(fd, (struct sockaddr *)address, &length) < 0)
		fail("listen for the VM");
	return fd;
}

static void __attribute__((noreturn)) qemu_spoke(struct watched *watched, uint32_t events)
{
	(void)watched;
	(void)events;
	/* It never says anything, so this is its end. */
	exit(0);
}

static void __attribute__((noreturn)) run_with_kernel(const struct vsock *vsock, int for_guest)
{
	static struct watched qemu;
	static struct listener to_agent, to_host;

	qemu = (struct watched){ qemu_spoke, vsock->qemu };
	to_agent = (struct listener){ .watched = { relay_accept, vsock->listener }, .target_length = sizeof(struct sockaddr_vm) };
	to_agent.target.vsock =
		(struct sockaddr_vm){ .svm_family = AF_VSOCK, .svm_cid = (unsigned)vsock->guest_cid, .svm_port = AGENT_PORT };
	to_host = (struct listener){ .watched = { relay_accept, for_guest },
				     .target_length = sizeof(struct sockaddr_un),
				     .greeting = vsock->greeting,
				     .guest_cid = (unsigned)vsock->guest_cid };
	to_host.target.path = (struct sockaddr_un){ .sun_family = AF_UNIX, .sun_path = HOST_SOCKET };
	relay_watch(&qemu, EPOLLIN);
	relay_watch(&to_agent.watched, EPOLLIN);
	relay_watch(&to_host.watched, EPOLLIN);
	relay_run();
}

/* --- setting up --- */

static void __attribute__((noreturn)) serve(char **argv, bool is_successor, int ready)
{
	bool kernel = strcmp(argv[4], "kernel") == 0;
	struct vsock vsock = { .guest_cid = (uint64_t)number_of(argv[9], "cid") };
	struct sockaddr_vm address = { .svm_port = HOST_PORT };
	struct task running = { .pidfd = -1 };
	char greeting[300];
	int log, qemu, for_guest = -1;

	signal(SIGPIPE, SIG_IGN);
	snprintf(greeting, sizeof(greeting), "%s\n", argv[8]);
	vsock.greeting = greeting;
	if (getrandom(&vsock.port_seed, sizeof(vsock.port_seed), 0) < 0)
		fail("choose a port");
	if (is_successor && task_open(&running, (pid_t)number_of(argv[11], "pid"), strtoull(argv[12], NULL, 10)) < 0)
		fail("instance is not running");
	task_record_self(argv[2]);
	log = open(argv[3], O_WRONLY | O_CREAT | O_TRUNC | O_APPEND | O_CLOEXEC, 0640);
	if (log < 0)
		fail("open %s", argv[3]);
	umask(0177);
	qemu = listen_at(argv[5]);
	vsock.listener = listen_at(argv[6]);
	if (kernel)
		for_guest = listen_for_guest(&address, is_successor ? (unsigned)number_of(argv[10], "port") : VMADDR_PORT_ANY);
	drop_rights(argv[7]);
	printf("%u\n", address.svm_port);
	fflush(stdout);
	dup2(log, STDOUT_FILENO);
	dup2(log, STDERR_FILENO);
	close(log);
	report_ready(ready);
	vsock.qemu = is_successor ? running.pidfd : accept4(qemu, NULL, NULL, SOCK_CLOEXEC);
	if (vsock.qemu < 0)
		fail("wait for QEMU");
	close(qemu);
	if (kernel)
		run_with_kernel(&vsock, for_guest);
	vsock_device_run(&vsock);
	exit(0);
}

int command_vsock(int argc, char **argv)
{
	errno = 0;
	if (argc != 10 && argc != 13) {
		complain("usage: vsock RECORD LOG device|kernel QEMU-SOCKET AGENT-SOCKET GUEST-API-DIR NAME CID [PORT PID START-TIME]");
		return 2;
	}
	serve(argv, argc == 13, go_to_background());
}
