/* The system calls of the rows that BusyBox does not make. `attempt WHAT ARGUMENTS` exits with 0 if the kernel allowed them. */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <linux/btrfs.h>
#include <linux/capability.h>
#include <linux/filter.h>
#include <linux/if_ether.h>
#include <linux/if_packet.h>
#include <linux/keyctl.h>
#include <linux/pkt_sched.h>
#include <linux/rtnetlink.h>
#include <linux/seccomp.h>
#include <net/if.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

static const char *what;

static long check(long result)
{
	if (result >= 0)
		return result;
	perror(what);
	exit(1);
}

/* PATH */
static void make_link(char **args)
{
	check(syscall(SYS_symlinkat, "seen", AT_FDCWD, args[0]));
}

/* PATH. The arguments of a 32-bit call must be static data, which lies below 4 GiB. */
static void make_link_32(char **args)
{
	static char path[256];
	int result = -ENOSYS;

	snprintf(path, sizeof(path), "%s", args[0]);
#ifdef __x86_64__
	__asm__ volatile("int $0x80" : "=a"(result) : "a"(304), "b"(path), "c"(AT_FDCWD), "d"(path) : "memory", "r8", "r9", "r10", "r11");
#endif
	errno = -result;
	check(result);
}

/* No arguments. The default filter answers ENOSYS before the kernel can refuse the empty handle. */
static void reach_open_by_handle(char **args)
{
	(void)args;
	check(syscall(SYS_open_by_handle_at, -1, NULL, 0) < 0 && errno == ENOSYS ? -1 : 0);
}

/* COMMAND... */
static void run_filtered(char **args)
{
	struct sock_filter allow_all = BPF_STMT(BPF_RET, SECCOMP_RET_ALLOW);
	struct sock_fprog program = { 1, &allow_all };

	check(prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program));
	check(execvp(args[0], args));
}

/* COUNT COMMAND... */
static void run_with_groups(char **args)
{
	static gid_t groups[60000];
	size_t count = strtoul(args[0], NULL, 10) % 60000;

	for (size_t at = 0; at < count; at++)
		groups[at] = (gid_t)(1001 + at);
	check(setgroups(count, groups));
	check(execvp(args[1], args + 1));
}

/* COMMAND..., after it has asked for all capabilities, and for privileges from programs. */
static void run_regained(char **args)
{
	struct __user_cap_header_struct header = { _LINUX_CAPABILITY_VERSION_3, 0 };
	struct __user_cap_data_struct all[2] = { { ~0u, ~0u, ~0u }, { 0xff, 0xff, 0xff } };

	syscall(SYS_capset, &header, all);
	prctl(PR_SET_NO_NEW_PRIVS, 0, 0, 0, 0);
	check(execvp(args[0], args));
}

/* UID COMMAND... */
static void run_as(char **args)
{
	check(setgid((gid_t)atoi(args[0])));
	check(setuid((uid_t)atoi(args[0])));
	check(execvp(args[1], args + 1));
}

/* NAME */
static void add_key(char **args)
{
	check(syscall(SYS_add_key, "user", args[0], "secret", 6L, KEY_SPEC_SESSION_KEYRING));
}

/* NAME COMMAND..., with a new session keyring that has this key, as systemd starts a service. */
static void run_with_key(char **args)
{
	check(syscall(SYS_keyctl, KEYCTL_JOIN_SESSION_KEYRING, 0L));
	add_key(args);
	check(execvp(args[1], args + 1));
}

/* NAME */
static void read_key(char **args)
{
	char text[64];
	long key = check(syscall(SYS_keyctl, KEYCTL_SEARCH, KEY_SPEC_SESSION_KEYRING, "user", args[0], 0L));

	check(syscall(SYS_keyctl, KEYCTL_READ, key, text, sizeof(text)));
}

/* PATH */
static void may_write(char **args)
{
	check(access(args[0], W_OK));
}

/* PID RESOURCE VALUE */
static void set_limit(char **args)
{
	struct rlimit limit = { strtoull(args[2], NULL, 10), strtoull(args[2], NULL, 10) };

	check(prlimit(atoi(args[0]), atoi(args[1]), &limit, NULL));
}

/* MEBIBYTES */
static void allocate(char **args)
{
	size_t size = strtoul(args[0], NULL, 10) << 20;
	char *memory = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

	check(memory == MAP_FAILED ? -1 : 0);
	for (size_t at = 0; at < size; at += 4096)
		memory[at] = 1;
}

/* COUNT. Children count towards the limit until they are reaped. */
static void have_children(char **args)
{
	pid_t child = 1;

	for (int left = atoi(args[0]); left > 0 && child > 0; left--) {
		child = fork();
		if (child == 0)
			_exit(0);
	}
	while (wait(NULL) > 0)
		continue;
	exit(child < 0);
}

/* FILE MEBIBYTES */
static void fill(char **args)
{
	static char block[1 << 16];
	int file = (int)check(open(args[0], O_WRONLY | O_CREAT | O_TRUNC, 0644));

	for (long left = atol(args[1]) << 20; left > 0;)
		left -= check(write(file, block, sizeof(block)));
	check(fsync(file));
}

/* MOUNT SIZE, by the new mount API. */
static void resize(char **args)
{
	int context = (int)check(fspick(AT_FDCWD, args[0], 0));

	check(fsconfig(context, FSCONFIG_SET_STRING, "size", args[1], 0));
	check(fsconfig(context, FSCONFIG_CMD_RECONFIGURE, NULL, NULL, 0));
}

/* DIRECTORY... */
static void mount_tmpfs(char **args)
{
	for (; *args != NULL; args++)
		check(mount("tmpfs", *args, "tmpfs", 0, "mode=777"));
}

/* DIRECTORY... Shares each with its peers again, as far as the kernel allows. */
static void share(char **args)
{
	for (; *args != NULL; args++)
		mount(NULL, *args, NULL, MS_SHARED | MS_REC, NULL);
}

/* DIRECTORY... */
static void unmount(char **args)
{
	for (; *args != NULL; args++)
		umount2(*args, MNT_DETACH);
}

/* DIRECTORY NAME */
static void create_subvolume(char **args)
{
	struct btrfs_ioctl_vol_args volume = { 0 };

	snprintf(volume.name, sizeof(volume.name), "%s", args[1]);
	check(ioctl((int)check(open(args[0], O_RDONLY)), BTRFS_IOC_SUBVOL_CREATE, &volume));
}

/* DIRECTORY */
static void disable_quota(char **args)
{
	struct btrfs_ioctl_quota_ctl_args quota = { .cmd = BTRFS_QUOTA_CTL_DISABLE };

	check(ioctl((int)check(open(args[0], O_RDONLY)), BTRFS_IOC_QUOTA_CTL, &quota));
}

/* SOCKET PATH. Succeeds if the guest API answers 200. */
static void ask(char **args)
{
	struct sockaddr_un address = { .sun_family = AF_UNIX };
	int connection = (int)check(socket(AF_UNIX, SOCK_STREAM, 0));
	char status[13] = "";

	snprintf(address.sun_path, sizeof(address.sun_path), "%s", args[0]);
	check(connect(connection, (struct sockaddr *)&address, sizeof(address)));
	check(dprintf(connection, "GET %s HTTP/1.1\r\nHost: guest\r\nConnection: close\r\n\r\n", args[1]));
	check(recv(connection, status, sizeof(status) - 1, MSG_WAITALL));
	exit(strcmp(status, "HTTP/1.1 200") != 0);
}

static int packet_socket(const char *nic)
{
	struct sockaddr_ll address = { .sll_family = AF_PACKET, .sll_protocol = htons(ETH_P_ALL), .sll_ifindex = (int)if_nametoindex(nic) };
	int packets = (int)check(socket(AF_PACKET, SOCK_RAW, 0));

	check(address.sll_ifindex == 0 ? -1 : bind(packets, (struct sockaddr *)&address, sizeof(address)));
	return packets;
}

/* NIC... One that is missing does not stop the others. */
static void bring_links_up(char **args)
{
	int control = (int)check(socket(AF_INET, SOCK_DGRAM, 0));

	for (; *args != NULL; args++) {
		struct ifreq request = { .ifr_flags = IFF_UP };

		snprintf(request.ifr_name, sizeof(request.ifr_name), "%s", *args);
		if (ioctl(control, SIOCSIFFLAGS, &request) != 0)
			perror(*args);
	}
}

/* NIC. Asks the kernel to delete its queueing disciplines in both directions. */
static void unshape(char **args)
{
	const unsigned parents[] = { TC_H_ROOT, TC_H_INGRESS };
	int netlink = (int)check(socket(AF_NETLINK, SOCK_RAW, NETLINK_ROUTE));

	for (size_t at = 0; at < 2; at++) {
		struct {
			struct nlmsghdr header;
			struct tcmsg qdisc;
		} request = {
			{ .nlmsg_len = sizeof(request), .nlmsg_type = RTM_DELQDISC, .nlmsg_flags = NLM_F_REQUEST },
			{ .tcm_ifindex = (int)if_nametoindex(args[0]), .tcm_parent = parents[at] },
		};

		check(send(netlink, &request, sizeof(request), 0));
	}
}

/* Pairs of NIC and FRAME, the latter in hexadecimal. A NIC that is missing or down does not stop the others. */
static void send_frames(char **args)
{
	int packets = (int)check(socket(AF_PACKET, SOCK_RAW, 0));

	for (; args[0] != NULL; args += 2) {
		struct sockaddr_ll address = { .sll_family = AF_PACKET, .sll_ifindex = (int)if_nametoindex(args[0]) };
		unsigned char frame[512];
		size_t size = 0;

		while (size < sizeof(frame) && sscanf(args[1] + 2 * size, "%2hhx", &frame[size]) == 1)
			size++;
		if (sendto(packets, frame, size, 0, (struct sockaddr *)&address, sizeof(address)) < 0)
			perror(args[0]);
	}
}

/* NIC FILE. Appends every frame to the file, which exists once it listens. */
static void capture(char **args)
{
	int packets = packet_socket(args[0]);
	int file = (int)check(open(args[1], O_WRONLY | O_CREAT | O_APPEND, 0644));
	char frame[2048];

	for (;;)
		check(write(file, frame, (size_t)check(read(packets, frame, sizeof(frame)))));
}

static const struct {
	const char *name;
	void (*run)(char **args);
} ATTEMPTS[] = {
	{ "link", make_link },
	{ "link-32", make_link_32 },
	{ "open-by-handle", reach_open_by_handle },
	{ "filtered", run_filtered },
	{ "with-groups", run_with_groups },
	{ "regained", run_regained },
	{ "as", run_as },
	{ "add-key", add_key },
	{ "with-key", run_with_key },
	{ "read-key", read_key },
	{ "may-write", may_write },
	{ "set-limit", set_limit },
	{ "allocate", allocate },
	{ "children", have_children },
	{ "fill", fill },
	{ "resize", resize },
	{ "mount-tmpfs", mount_tmpfs },
	{ "share", share },
	{ "unmount", unmount },
	{ "subvolume", create_subvolume },
	{ "disable-quota", disable_quota },
	{ "ask", ask },
	{ "links-up", bring_links_up },
	{ "unshape", unshape },
	{ "send", send_frames },
	{ "capture", capture },
};

int main(int argc, char **argv)
{
	what = argc > 1 ? argv[1] : "";
	for (size_t at = 0; at < sizeof(ATTEMPTS) / sizeof(ATTEMPTS[0]); at++) {
		if (strcmp(what, ATTEMPTS[at].name) == 0) {
			ATTEMPTS[at].run(argv + 2);
			return 0;
		}
	}
	fprintf(stderr, "Unknown attempt \"%s\"\n", what);
	return 2;
}
