/*
 * CRIU runs this program without arguments at each of its steps. At those in INCUS_CRIU_STEPS it sends "PID\n", the container's first
 * process, to the socket `criu.socket` in INCUS_CRIU_DIR, and waits for the daemon's byte.
 *
 * Without that byte the step fails, also when the daemon dies: a dump then lets the container run on, and a restore ends it. The
 * state of such a dump loses the file `seal` in INCUS_CRIU_STATE first, because the container is about to change its disks.
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "sidecar.h"

static bool is_allowed(const char *dir, const char *init)
{
	struct sockaddr_un address = { .sun_family = AF_UNIX, .sun_path = "criu.socket" };
	int sock = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
	char answer;

	signal(SIGPIPE, SIG_IGN);
	return sock >= 0 && chdir(dir) == 0 && connect(sock, (struct sockaddr *)&address, sizeof(address)) == 0 &&
	       dprintf(sock, "%s\n", init) > 0 && read(sock, &answer, 1) == 1;
}

static bool has_word(const char *text, const char *word)
{
	for (char *rest = strdup(text), *one; (one = strsep(&rest, " ")) != NULL;) {
		if (strcmp(one, word) == 0)
			return true;
	}
	return false;
}

static void break_seal(const char *state)
{
	int dir = state == NULL ? -1 : open(state, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

	if (dir >= 0 && unlinkat(dir, "seal", 0) == 0)
		fsync(dir);
}

int criu_step(const char *step)
{
	const char *steps = getenv("INCUS_CRIU_STEPS"), *dir = getenv("INCUS_CRIU_DIR"), *init = getenv("CRTOOLS_INIT_PID");

	if (steps == NULL || dir == NULL || !has_word(steps, step))
		return 0;
	if (init != NULL && is_allowed(dir, init))
		return 0;
	break_seal(getenv("INCUS_CRIU_STATE"));
	/* CRIU ignores a failure of this step. It still traces the process, so the number is not reused. */
	if (init != NULL && strcmp(step, "pre-resume") == 0)
		kill((pid_t)number_of(init, "process"), SIGKILL);
	return 1;
}
