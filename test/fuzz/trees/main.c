/*
 * trees generate DIRECTORY SEED OUTSIDE    fills it. Its links lead to OUTSIDE, which lies beside it
 * trees mutate DIRECTORY SEED OUTSIDE      prints a line, and changes it until standard input ends
 * trees ambush DIRECTORY SEED OUTSIDE PROGRAM [ARGUMENT ...]
 *                                          runs the program, and replaces names in DIRECTORY just before it uses them
 * trees chain DIRECTORY LEVELS             nests that many directories
 * trees describe DIRECTORY                 prints a line for each entry
 * trees inspect PROGRAM [ARGUMENT ...]     prints what the program can reach when it first reads a directory, or else at its end
 */
#define _GNU_SOURCE
#include <err.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "trees.h"

long checked(long result, const char *call)
{
	if (result < 0)
		err(BROKEN, "%s", call);
	return result;
}

uint32_t below(uint32_t bound)
{
	return (uint32_t)random() % bound;
}

static int is_child(const struct dirent *entry)
{
	return strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0;
}

int list_names(int directory, struct dirent ***names)
{
	return (int)MUST(scandirat(directory, ".", names, is_child, alphasort));
}

void free_names(struct dirent **names, int count)
{
	while (count > 0)
		free(names[--count]);
	free(names);
}

int main(int argc, char **argv)
{
	if (argc < 3)
		errx(BROKEN, "usage: trees COMMAND DIRECTORY ...");
	const char *command = argv[1];

	if (strcmp(command, "inspect") == 0)
		return inspect(argv + 2);
	MUST(chdir(argv[2]));
	umask(0);
	unsigned long seed = argc >= 5 ? strtoul(argv[3], NULL, 10) : 0;

	srandom((unsigned int)seed);
	if (argc > 5 && strcmp(command, "ambush") == 0)
		return ambush(seed, argv[4], argv + 5);
	if (argc == 5 && strcmp(command, "generate") == 0)
		generate(argv[4]);
	else if (argc == 5 && strcmp(command, "mutate") == 0)
		mutate(argv[4]);
	else if (argc == 4 && strcmp(command, "chain") == 0)
		generate_chain(atol(argv[3]));
	else if (argc == 3 && strcmp(command, "describe") == 0)
		describe();
	else
		errx(BROKEN, "invalid command %s", command);
	return 0;
}
