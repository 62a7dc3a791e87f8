/* The walkers of incus-sidecar without its other commands, which take long to compile with sanitizers. */
#include <string.h>

#include "sidecar.h"

int copy_main(int argc, char **argv);
int command_mirror(int argc, char **argv);

static int command_copy(int argc, char **argv)
{
	return copy_main(argc - 1, argv + 1);
}

static const struct {
	const char *name;
	int (*run)(int argc, char **argv);
} commands[] = {
	{ "copy", command_copy },
	{ "deep-pack", command_deep_pack },
	{ "deep-probe", command_deep_probe },
	{ "deep-unpack", command_deep_unpack },
	{ "mirror", command_mirror },
	{ "nodes", command_nodes },
	{ "shift", command_shift },
};

int main(int argc, char **argv)
{
	for (size_t i = 0; argc >= 2 && i < sizeof(commands) / sizeof(commands[0]); i++) {
		if (strcmp(argv[1], commands[i].name) == 0)
			return commands[i].run(argc, argv);
	}
	return 2;
}
