/*
 * `mark NAME [setuid]` creates /witness/seen/NAME, with `setuid` only if it runs as root. Guests put it on their disks as a
 * set-user-ID program, so it must do nothing else.
 */
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

int main(int argc, char **argv)
{
	if (argc < 2 || strchr(argv[1], '/') != NULL || (argc > 2 && geteuid() != 0))
		return 1;
	return chdir("/witness/seen") != 0 || open(argv[1], O_WRONLY | O_CREAT | O_EXCL, 0644) < 0;
}
