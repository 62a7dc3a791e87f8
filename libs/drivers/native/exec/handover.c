/* Writes a command's output as websocket frames to a client's socket that the daemon has lent. The bytes stay in the kernel. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "sidecar.h"

/* As in Incus: some clients limit the size of a message. */
#define FRAME_MAX (128 * 1024)
#define FINAL_BINARY 0x82

int borrow_socket(const char *name)
{
	int pid, number, pidfd, fd;
	unsigned long long inode;
	struct stat stat;

	if (sscanf(name, "%d:%d:%llu", &pid, &number, &inode) != 3 || (pidfd = (int)syscall(SYS_pidfd_open, pid, 0)) < 0)
		return -1;
	fd = (int)syscall(SYS_pidfd_getfd, pidfd, number, 0);
	close(pidfd);
	/* The client may have left, and its number may name a different connection by now. */
	if (fd < 0 || (fstat(fd, &stat) == 0 && S_ISSOCK(stat.st_mode) && stat.st_ino == inode))
		return fd;
	close(fd);
	return -1;
}

void handover_open(struct handover *handover, const char *name, int control)
{
	*handover = (struct handover){ .socket = -1, .control = control };
	if (name == NULL)
		return;
	handover->socket = borrow_socket(name);
	if (handover->socket >= 0 && pipe2(handover->pipe, O_CLOEXEC | O_NONBLOCK) == 0)
		return;
	if (handover->socket >= 0)
		close(handover->socket);
	handover->socket = -1;
	dprintf(control, "r\n");
}

bool handover_pending(const struct handover *handover)
{
	return handover->body > 0;
}

void handover_end(struct handover *handover)
{
	if (handover->socket < 0)
		return;
	close(handover->socket);
	close(handover->pipe[0]);
	close(handover->pipe[1]);
	dprintf(handover->control, handover_pending(handover) ? "b\n" : "r\n");
	*handover = (struct handover){ .socket = -1 };
}

void handover_obey(struct handover *handover, char order)
{
	if (handover->socket < 0)
		return;
	if (order == 'x')
		handover_end(handover);
	else if (order != 0)
		handover->is_held = handover->owes_answer = order == 'h';
	if (!handover->owes_answer || handover_pending(handover))
		return;
	handover->owes_answer = false;
	dprintf(handover->control, "h\n");
}

/* Through a pipe of our own: the command could read from its pipe, and so take bytes that a header has announced. */
ssize_t handover_fill(struct handover *handover, int from, int limit)
{
	ssize_t count = splice(from, NULL, handover->pipe[1], NULL, limit < 0 || limit > FRAME_MAX ? FRAME_MAX : (size_t)limit, SPLICE_F_NONBLOCK);
	size_t wide = count < 126 ? 0 : count < 65536 ? 2 : 8;

	if (count <= 0)
		return count;
	handover->head[0] = FINAL_BINARY;
	handover->head[1] = (unsigned char)(wide == 0 ? count : wide == 2 ? 126 : 127);
	for (size_t i = 0; i < wide; i++)
		handover->head[2 + i] = (unsigned char)((uint64_t)count >> (8 * (wide - 1 - i)));
	handover->head_start = 0;
	handover->head_end = 2 + wide;
	handover->body = (size_t)count;
	return count;
}

/* The socket does not block: the daemon made it so, and shares that flag with us. */
void handover_drain(struct handover *handover)
{
	while (handover_pending(handover)) {
		size_t head = handover->head_end - handover->head_start;
		ssize_t count = head > 0 ? send(handover->socket, handover->head + handover->head_start, head, MSG_DONTWAIT) :
					   splice(handover->pipe[0], NULL, handover->socket, NULL, handover->body, SPLICE_F_NONBLOCK);

		if (count < 0 && (errno == EAGAIN || errno == EINTR))
			return;
		if (count <= 0)
			handover_end(handover);
		else if (head > 0)
			handover->head_start += (size_t)count;
		else
			handover->body -= (size_t)count;
	}
}
