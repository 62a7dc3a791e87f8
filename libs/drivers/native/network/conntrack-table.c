#define _GNU_SOURCE
#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "conntrack-table.h"

struct address parse_address(const char *text)
{
	struct address address = { .family = strchr(text, ':') == NULL ? AF_INET : AF_INET6 };

	errno = EINVAL;
	if (inet_pton(address.family, text, address.bytes) != 1)
		fail("address %s", text);
	return address;
}

bool is_same_address(const struct address *a, const struct address *b)
{
	return memcmp(a, b, sizeof(*a)) == 0;
}

struct span attributes_of(const struct nlmsghdr *message)
{
	const struct nfgenmsg *head = NLMSG_DATA(message);

	return (struct span){ (const uint8_t *)(head + 1), NLMSG_PAYLOAD(message, sizeof(*head)) };
}

struct span attribute(struct span parent, int type)
{
	for (size_t at = 0; at + NLA_HDRLEN <= parent.size;) {
		const struct nlattr *head = (const struct nlattr *)(parent.data + at);

		if (head->nla_len < NLA_HDRLEN || at + head->nla_len > parent.size)
			break;
		if ((head->nla_type & NLA_TYPE_MASK) == type)
			return (struct span){ parent.data + at + NLA_HDRLEN, head->nla_len - NLA_HDRLEN };
		at += NLA_ALIGN(head->nla_len);
	}
	return (struct span){ parent.data, 0 };
}

uint32_t number_in(struct span parent, int type)
{
	struct span value = attribute(parent, type);
	uint32_t number = 0;

	for (size_t at = 0; at < value.size; at++)
		number = number << 8 | value.data[at];
	return number;
}

struct address address_in(struct span tuple, int family, int type)
{
	struct span value = attribute(attribute(tuple, CTA_TUPLE_IP), type);
	struct address address = { .family = family };

	if (value.size <= sizeof(address.bytes))
		memcpy(address.bytes, value.data, value.size);
	return address;
}

static int open_netlink(void)
{
	int netlink = socket(AF_NETLINK, SOCK_RAW, NETLINK_NETFILTER);

	if (netlink < 0)
		fail("open netlink");
	return netlink;
}

void each_connection(void (*visit)(struct nlmsghdr *message))
{
	static struct nlmsghdr buffer[4096];
	struct {
		struct nlmsghdr head;
		struct nfgenmsg body;
	} request = { .head = { sizeof(request), NFNL_SUBSYS_CTNETLINK << 8 | IPCTNL_MSG_CT_GET, NLM_F_REQUEST | NLM_F_DUMP, 0, 0 } };
	int listing = open_netlink();

	if (send(listing, &request, sizeof(request), 0) < 0)
		fail("list connections");
	for (;;) {
		ssize_t size = recv(listing, buffer, sizeof(buffer), 0);

		if (size <= 0)
			fail("list connections");
		for (struct nlmsghdr *message = buffer; NLMSG_OK(message, size); message = NLMSG_NEXT(message, size)) {
			if (message->nlmsg_type == NLMSG_DONE) {
				close(listing);
				return;
			}
			if (message->nlmsg_type == NLMSG_ERROR) {
				errno = -((struct nlmsgerr *)NLMSG_DATA(message))->error;
				fail("list connections");
			}
			visit(message);
		}
	}
}

int ask_conntrack(struct nlmsghdr *message, int flags)
{
	static int netlink = -1;
	struct {
		struct nlmsghdr head;
		struct nlmsgerr error;
	} answer;

	if (netlink < 0)
		netlink = open_netlink();
	message->nlmsg_flags = (uint16_t)(NLM_F_REQUEST | NLM_F_ACK | flags);
	if (send(netlink, message, message->nlmsg_len, 0) < 0 || recv(netlink, &answer, sizeof(answer), 0) < (ssize_t)sizeof(answer))
		return -1;
	errno = -answer.error.error;
	return errno == 0 ? 0 : -1;
}
