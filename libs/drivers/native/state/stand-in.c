/*
 * stand-in: the first process that LXC starts for a container that is restored (decision 151). The guest runs beside it, in namespaces
 * of its own. This process ends as the guest's first process has ended, so that LXC reports and cleans up as after any other run.
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <signal.h>
#include <sys/reboot.h>
#include <sys/wait.h>
#include <unistd.h>

#include "sidecar.h"

/* revive.c writes the status to it. */
#define STATUS_PATH "/dev/.stand-in-status"

int command_stand_in(int argc, char **argv)
{
	int status, fd = open(STATUS_PATH, O_RDONLY | O_CLOEXEC);

	(void)argc, (void)argv;
	if (fd < 0)
		fail("open " STATUS_PATH);
	if (read(fd, &status, sizeof(status)) != sizeof(status))
		return 1;
	if (WIFEXITED(status))
		return WEXITSTATUS(status);
	/* The kernel reports a reboot as SIGHUP, and a power-off as SIGINT. */
	if (WTERMSIG(status) == SIGHUP || WTERMSIG(status) == SIGINT)
		reboot(WTERMSIG(status) == SIGHUP ? RB_AUTOBOOT : RB_POWER_OFF);
	return 128 + WTERMSIG(status);
}
