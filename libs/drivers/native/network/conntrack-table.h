/* Reads and changes the kernel's table of tracked connections, through netlink. */
#pragma once
#include <arpa/inet.h>
#include <sys/socket.h>

#include "sidecar.h"

#include <linux/netfilter/nf_conntrack_common.h>
#include <linux/netfilter/nfnetlink.h>
#include <linux/netfilter/nfnetlink_conntrack.h>
#include <linux/netlink.h>

struct address {
	int family;
	uint8_t bytes[16];
};

/* The payload of a netlink attribute. Empty if there is none. */
struct span {
	const uint8_t *data;
	size_t size;
};

/* Or fail(). */
struct address parse_address(const char *text);
bool is_same_address(const struct address *a, const struct address *b);

struct span attributes_of(const struct nlmsghdr *message);
struct span attribute(struct span parent, int type);
uint32_t number_in(struct span parent, int type);
struct address address_in(struct span tuple, int family, int type);

/* Or fail(). `visit` may change the message. */
void each_connection(void (*visit)(struct nlmsghdr *message));
/* Sends a request with further flags, and waits for its outcome. Returns -1 on failure. */
int ask_conntrack(struct nlmsghdr *message, int flags);
