/*
 * incus-sidecar: what the daemon cannot do from Node.
 *
 * Joining namespaces, chroot, ioctl on terminals, pidfds and netlink have no Node API, and joining a user or mount
 * namespace needs a single-threaded process. Each subcommand is one such job; none of them knows anything about
 * instances beyond what its arguments say.
 */
#ifndef SIDECAR_H
#define SIDECAR_H

#include <linux/filter.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>
#include <sys/un.h>

/* Subcommands. Each returns the exit status of the process. */
int command_activate(int argc, char **argv);
int command_agent(int argc, char **argv);
int command_announce(int argc, char **argv);
int command_bpffs(int argc, char **argv);
int command_broker(int argc, char **argv);
int command_connect(int argc, char **argv);
int command_connections(int argc, char **argv);
int command_conntrack(int argc, char **argv);
int command_console(int argc, char **argv);
int command_datagrams(int argc, char **argv);
int command_deep_pack(int argc, char **argv);
int command_deep_probe(int argc, char **argv);
int command_deep_unpack(int argc, char **argv);
int command_dhcp(int argc, char **argv);
int command_echo(int argc, char **argv);
int command_enclose(int argc, char **argv);
int command_exec(int argc, char **argv);
int command_condemn(int argc, char **argv);
int command_fence(int argc, char **argv);
int command_files(int argc, char **argv);
int command_floating(int argc, char **argv);
int command_hook(int argc, char **argv);
int command_idle(int argc, char **argv);
int command_idmap(int argc, char **argv);
int command_init(int argc, char **argv);
int command_intercept(int argc, char **argv);
int command_lane(int argc, char **argv);
int command_launch(int argc, char **argv);
int command_lend(int argc, char **argv);
int command_log(int argc, char **argv);
int command_monitor(int argc, char **argv);
int command_mount(int argc, char **argv);
int command_nodes(int argc, char **argv);
int command_output(int argc, char **argv);
int command_pages_ahead(int argc, char **argv);
int command_port(int argc, char **argv);
int command_probe(int argc, char **argv);
int command_proxy(int argc, char **argv);
int command_reap(int argc, char **argv);
int command_relay(int argc, char **argv);
int command_revive(int argc, char **argv);
int command_sandbox(int argc, char **argv);
int command_shift(int argc, char **argv);
int command_stage(int argc, char **argv);
int command_stage_all(int argc, char **argv);
int command_stamps(int argc, char **argv);
int command_stand_in(int argc, char **argv);
int command_state_receive(int argc, char **argv);
int command_state_send(int argc, char **argv);
int command_sysctls(int argc, char **argv);
int command_thaw(int argc, char **argv);
int command_tmpfs_archive(int argc, char **argv);
int command_unbindable(int argc, char **argv);
int command_unmount(int argc, char **argv);
int command_vsock(int argc, char **argv);
int command_widen(int argc, char **argv);

/* criu-step.c: returns the exit status of the process. */
int criu_step(const char *step);

/* nodes.c */
bool is_on_zfs(int fd);
/* Whether `name` is the directory `.zfs`, in which ZFS lists all snapshots with snapdir=visible. */
bool has_zfs_snapshots(int directory, const char *name, ino_t inode);

/* report.c: what went wrong, in one line on standard error. fail() adds the text of errno and exits with 1. */
void complain(const char *format, ...) __attribute__((format(printf, 1, 2)));
void fail(const char *format, ...) __attribute__((format(printf, 1, 2), noreturn));
/* The number written in `text`, or fail(). */
long long number_of(const char *text, const char *meaning);
/* Writes all of it, or returns -1. */
int write_all(int fd, const void *data, size_t size);
/* First `size - 1` bytes of a file as a string; returns their count or -1. */
ssize_t read_file(const char *path, char *buffer, size_t size);
/* The same, but a longer file fails with EFBIG. Use it where a guest has a say in the length. */
ssize_t read_whole_file(const char *path, char *buffer, size_t size);
/* Readers see the old content or the new. Returns -1 on failure. */
int replace_file(const char *path, const void *data, size_t size);

/* task.c: a process known by its number and start time, so that a recycled number is never mistaken for it. */
struct task {
	pid_t pid;
	int pidfd;
	unsigned long long start_time;
};
/* Field 22 of /proc/PID/stat, in clock ticks since boot; 0 when there is no such process. */
unsigned long long task_start_time(pid_t pid);
/* Writes "PID START-TIME" of this process into a file, or fail(). */
void task_record_self(const char *path);
/* The same for any process. Returns false on failure. */
bool task_record(const char *path, pid_t pid);
/* Opens the process; errno is ESRCH when it is gone or another one took its number. */
int task_open(struct task *task, pid_t pid, unsigned long long start_time);
/* Returns -1 if the process has ended: /proc/PID may then have shown a different one. */
int task_check(const struct task *task);
/* Reads the number in a line of /proc/PID/status, such as "CapBnd:". A missing line fails with ENODATA. */
int task_status_number(pid_t pid, const char *key, int base, unsigned long long *value);
/* Opens the user namespace of the process's container, also if the process has entered one below that. Returns -1 on failure. */
int task_user_namespace(pid_t pid);
/* CLONE_NEW* of the namespaces in which the process differs from us. */
int task_namespaces(pid_t pid);
/* Joins namespaces of the process (CLONE_NEW*) and becomes a user of theirs, or fail(). */
void task_join(const struct task *task, int namespaces, uid_t uid, gid_t gid);
/* Moves a process, or with 0 this one, into a cgroup: "DIR", or "unified:DIR" for version 2. Returns -1 on failure. */
int cgroup_join(const char *group, pid_t pid);
/* Opens the `cgroup.procs` through which cgroup_join() does that, or returns -1. */
int cgroup_open(const char *group);
/* Continues as a sealed in-memory copy of this program, so that a privileged container cannot write to the file. */
void become_memory_copy(char **argv);

/* How a container was confined at its start. `run_dir` is its own directory. These functions return -1 on failure. */
enum { LABEL_BYTES = 4096, NO_FILTER = -1 };
struct confinement {
	uint64_t bounding_set;
	bool no_new_privs;
	/* Whether it has a user namespace of its own. */
	bool has_users;
	/* Label for AppArmor or SELinux; empty when none. */
	char label[LABEL_BYTES];
	bool is_apparmor;
	int label_fd;
	/* How many filters of the init process are older than that of LXC, or NO_FILTER. */
	int filter_index;
	unsigned short filter_count;
	struct sock_filter *filter;
	/* Socket to the process that answers the container's intercepted calls, or -1. */
	int supervisor;
};
/* confine-record.c: call it in the start hook. */
int confinement_record(const struct task *init, const char *run_dir);
/* Reads all but the filter itself and the supervisor. Fails for a container without a record. */
int confinement_load(struct confinement *confinement, const struct task *init, const char *run_dir);
/* Reads its cgroups, in the form of /proc/PID/cgroup. */
int confinement_cgroups(const struct task *init, const char *run_dir, char *cgroups, size_t size);
/* confine-filter.c */
int confinement_find_filter(struct confinement *confinement, const struct task *init, const char *run_dir);
/* confine.c: adds the filter and the supervisor to a loaded confinement. */
int confinement_prepare(struct confinement *confinement, const struct task *init, const char *run_dir);
/* Drops all other capabilities from the bounding set of this process. */
int limit_bounding_set(uint64_t kept);
/* To be called by the process itself before it leaves the namespaces of the host. */
int confinement_open_label(struct confinement *confinement);
/* To be called inside the namespaces, as root there. Returns a word for what failed, or NULL. */
const char *confinement_apply(const struct confinement *confinement);
const char *confinement_seccomp(const struct confinement *confinement);

/* filter-trace.c: a second process saves the filter that this one, as lxc-start, gives to the container. Or fail(). */
void filter_trace(const char *path);

/* isolate.c: these return -1 on failure, and 0 where the host lacks the feature. */
/* Takes a new session keyring. Call it as root of the host, whose quota of keys no guest can use up. */
int leave_session_keyring(void);
#define KEYRING_STEP "create a session keyring (kernel.keys.maxkeys limits them)"
/* Gives a process a new core scheduling group, which its children inherit. */
int core_group_create(pid_t pid);
/* Moves this thread into the group of a process. */
int core_group_join(pid_t pid);

/* freezer.c: `dir` is a container's cgroup in the hierarchy of the freezer. These return -1 on failure. */
int freezer_set(const char *dir, bool is_v1, bool is_frozen);
/* Kills all processes at and below it while they are frozen, and thaws them so that they can end. */
int freezer_kill(const char *dir, bool is_v1);

/* sandbox.c: gives a tree to a user, its top last. It follows no link and stays in one file system. Returns -1 on failure. */
int own_tree(const char *path, uid_t uid, gid_t gid);

/* idmap.c: a user namespace with these maps, as in /proc/PID/uid_map, or fail(). */
int new_userns(const char *uids, const char *gids);

/* sandbox-filter.c */
struct allowed_calls {
	bool network, unix_sockets, special_files, ioctls, reflinks, mounts;
	/* To start programs and to send signals. */
	bool processes;
};
bool can_filter_calls(void);
int filter_calls(struct allowed_calls allowed);

/* The address of the supervisor's socket. `run_dir` is open, because its path may be too long for an address. */
struct sockaddr_un supervisor_address(int run_dir);

/* watchdog.c: call it several times a second. Without `is_wanted` it turns the watchdog off. */
void watchdog_serve(const char *run_dir, bool is_wanted);
bool watchdog_is_armed(void);

/* fence-lease.c: whether the start of an instance may go on, or it may be another member's by now. */
bool may_start(const char *run_dir, const char *key);
/* A file of the fence is RUN-DIR/NAME.member if an instance needs its name: see member-files.ts. */
void member_path(char *path, size_t size, const char *run_dir, const char *name);
ssize_t member_read(const char *run_dir, const char *name, char *text, size_t size);

/* Goes on in a child without other descriptors. The parent exits with 0 after report_ready(), and with 1 if the child ends before. */
int go_to_background(void);
void report_ready(int ready);

/* init.c: the offsets in the order of an application container. The daemon and dhcp.c each set their byte to '1'. */
enum { ORDER_STARTED, ORDER_NETWORK, ORDER_FIELDS };
/* Milliseconds on a clock that never jumps, and that also runs while the host is suspended. */
long long uptime_ms(void);

/* terminal.c */
/* Opens a terminal pair of the devpts instance below `devpts` and returns the master, or -1. */
int terminal_open(const char *devpts, int *slave);
/* Ignores a size that is none: the terminal keeps the one it has, 80x25 at first. */
void terminal_resize(int master, int columns, int rows);

/* handover.c: the socket of a client, handed over by the daemon for the output of a command. The lines on `control` are in exec.c. */
struct handover {
	/* -1 unless a socket was handed over. */
	int socket;
	int control, pipe[2];
	bool is_held, owes_answer;
	/* What is left of the current frame; its body is in the pipe. */
	unsigned char head[10];
	size_t head_start, head_end, body;
};
/* A copy of the daemon's socket "PID:DESCRIPTOR:INODE", or -1. */
int borrow_socket(const char *name);
/* `name` is that of borrow_socket, or NULL. A socket that cannot be borrowed is reported as returned. */
void handover_open(struct handover *handover, const char *name, int control);
bool handover_pending(const struct handover *handover);
/* Begins a frame with at most `limit` bytes of the pipe `from`; less than 0 is without a limit. Returns as read() does. */
ssize_t handover_fill(struct handover *handover, int from, int limit);
/* Sends what the socket takes of the frame. An error ends the handover. */
void handover_drain(struct handover *handover);
/* `order` is 'h', 'g', 'x', or 0 for none. To be called after each drain too. */
void handover_obey(struct handover *handover, char order);
void handover_end(struct handover *handover);

/* pump.c: the outer ends of a command's streams, or the terminal's master for each; -1 for those that it does not have. */
struct streams {
	int input, output, errors;
	/* Where the output goes instead of our own, as for handover_open. */
	const char *handover;
};
/*
 * Copies our standard streams to and from those of a command, and obeys the lines on `control` ("w COLUMNS ROWS",
 * "s SIGNAL"), until the process behind `pidfd` has ended and all that it wrote is passed on. What it left running may
 * still hold its streams: nobody waits for that. `master` is -1 without a terminal.
 * Returns false when the other end of `control` went away first.
 */
bool pump(const struct streams *streams, int master, int control, int pidfd, pid_t pid);

/*
 * record.c: starts the process that copies `pipes` into `files`, and returns a socket to it. Returns -1 if the environment has no limits
 * for a recording.
 */
int recorder_start(const char *const files[2], char **cgroups, int pipes[2]);
/* Waits until the files have all that is in the pipes now. */
void recorder_flush(int recorder);

/* detach.c */
struct detached {
	int signals, exit;
};
/* Continues in a child that outlives the daemon. The parent exits. */
void detach_from_daemon(void);
void detached_open(struct detached *detached, const char *directory);
/* Closes the streams to the daemon, and passes signals on until the command has ended. */
void detached_supervise(const struct detached *detached, int pidfd, pid_t pid);
/* Stores the command's exit status. Returns that of the supervisor. */
int detached_finish(const struct detached *detached, int status);

/* control.c: lines from the daemon on a socket. */
struct control {
	int fd;
	size_t used;
	char buffer[256];
	/* The last order for the handover, until the pump takes it. */
	char handover_order;
};
/* Reads what is there and obeys it; `master` is -1 without a terminal. Returns false at the end of the stream. */
bool control_obey(struct control *control, int master, pid_t pid);

/* descriptors.c: descriptors over a unix socket. */
int send_descriptor(int socket, int fd);
int receive_descriptor(int socket);

#endif
