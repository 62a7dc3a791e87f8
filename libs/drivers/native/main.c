#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "sidecar.h"

/* copy.c keeps the argument layout of a program of its own. */
int copy_main(int argc, char **argv);
int command_ethtool(int argc, char **argv);
int command_mirror(int argc, char **argv);

static int command_copy(int argc, char **argv)
{
	return copy_main(argc - 1, argv + 1);
}

static const struct {
	const char *name;
	int (*run)(int argc, char **argv);
} commands[] = {
	{ "activate", command_activate },
	{ "agent", command_agent },
	{ "announce", command_announce },
	{ "bpffs", command_bpffs },
	{ "broker", command_broker },
	{ "condemn", command_condemn },
	{ "connect", command_connect },
	{ "connections", command_connections },
	{ "conntrack", command_conntrack },
	{ "console", command_console },
	{ "copy", command_copy },
	{ "datagrams", command_datagrams },
	{ "deep-pack", command_deep_pack },
	{ "deep-probe", command_deep_probe },
	{ "deep-unpack", command_deep_unpack },
	{ "dhcp", command_dhcp },
	{ "echo", command_echo },
	{ "enclose", command_enclose },
	{ "ethtool", command_ethtool },
	{ "exec", command_exec },
	{ "fence", command_fence },
	{ "files", command_files },
	{ "floating", command_floating },
	{ "hook", command_hook },
	{ "idle", command_idle },
	{ "idmap", command_idmap },
	{ "init", command_init },
	{ "intercept", command_intercept },
	{ "lane", command_lane },
	{ "launch", command_launch },
	{ "lend", command_lend },
	{ "log", command_log },
	{ "mirror", command_mirror },
	{ "monitor", command_monitor },
	{ "mount", command_mount },
	{ "nodes", command_nodes },
	{ "output", command_output },
	{ "pages-ahead", command_pages_ahead },
	{ "port", command_port },
	{ "probe", command_probe },
	{ "proxy", command_proxy },
	{ "reap", command_reap },
	{ "relay", command_relay },
	{ "revive", command_revive },
	{ "sandbox", command_sandbox },
	{ "shift", command_shift },
	{ "stage", command_stage },
	{ "stage-all", command_stage_all },
	{ "stamps", command_stamps },
	{ "stand-in", command_stand_in },
	{ "state-receive", command_state_receive },
	{ "state-send", command_state_send },
	{ "sysctls", command_sysctls },
	{ "thaw", command_thaw },
	{ "tmpfs-archive", command_tmpfs_archive },
	{ "unbindable", command_unbindable },
	{ "unmount", command_unmount },
	{ "vsock", command_vsock },
	{ "widen", command_widen },
};

int main(int argc, char **argv)
{
	if (argc == 1 && getenv("CRTOOLS_SCRIPT_ACTION") != NULL)
		return criu_step(getenv("CRTOOLS_SCRIPT_ACTION"));
	if (argc >= 2) {
		for (size_t i = 0; i < sizeof(commands) / sizeof(commands[0]); i++) {
			if (strcmp(argv[1], commands[i].name) == 0)
				return commands[i].run(argc, argv);
		}
	}

	fprintf(stderr, "usage: incus-sidecar COMMAND ...\nStarted by incusd; of no use by hand.\n");
	return 2;
}
