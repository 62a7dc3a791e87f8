/*
 * connections save|load ADDRESS...
 *
 * Carries what the host's firewall knows of the open TCP connections of a guest with these addresses. Without that, a different host
 * would take the guest's next packet for a new connection, and refuse or translate it. Standard output or input has a line for each:
 *
 *   CLIENT PORT DESTINATION PORT SERVER PORT
 *
 * The server differs from the destination behind a forward. Connections with a host's address as their source cannot move.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "conntrack-table.h"

#include <linux/netfilter/nf_conntrack_tcp.h>

enum { ACTION = 2, ADDRESSES };
/* The next packet renews it. An idle connection is then picked up again, as after a reload of the firewall. */
enum { TIMEOUT_S = 86400 };

struct end {
	struct address address;
	uint16_t port;
};

struct connection {
	struct end client, destination, server;
};

static char **guest_addresses;

static bool is_guest(const struct end *end)
{
	for (char **text = guest_addresses; *text != NULL; text++) {
		struct address address = parse_address(*text);

		if (is_same_address(&address, &end->address))
			return true;
	}
	return false;
}

static bool is_forwarded(const struct connection *connection)
{
	return !is_same_address(&connection->destination.address, &connection->server.address) ||
	       connection->destination.port != connection->server.port;
}

static bool is_carried(const struct connection *connection)
{
	return is_guest(&connection->server) || (is_guest(&connection->client) && !is_forwarded(connection));
}

static struct end end_in(struct span tuple, int family, bool is_source)
{
	int v4 = is_source ? CTA_IP_V4_SRC : CTA_IP_V4_DST, v6 = is_source ? CTA_IP_V6_SRC : CTA_IP_V6_DST;

	return (struct end){
		.address = address_in(tuple, family, family == AF_INET ? v4 : v6),
		.port = (uint16_t)number_in(attribute(tuple, CTA_TUPLE_PROTO), is_source ? CTA_PROTO_SRC_PORT : CTA_PROTO_DST_PORT),
	};
}

static void print_end(const struct end *end, char after)
{
	char text[INET6_ADDRSTRLEN];

	printf("%s %d%c", inet_ntop(end->address.family, end->address.bytes, text, sizeof(text)), end->port, after);
}

static void print_if_carried(struct nlmsghdr *message)
{
	int family = ((const struct nfgenmsg *)NLMSG_DATA(message))->nfgen_family;
	struct span all = attributes_of(message), original = attribute(all, CTA_TUPLE_ORIG), reply = attribute(all, CTA_TUPLE_REPLY);
	struct connection connection = { end_in(original, family, true), end_in(original, family, false), end_in(reply, family, true) };
	uint32_t state = number_in(attribute(attribute(all, CTA_PROTOINFO), CTA_PROTOINFO_TCP), CTA_PROTOINFO_TCP_STATE);

	if (state != TCP_CONNTRACK_ESTABLISHED || (number_in(all, CTA_STATUS) & (IPS_SEEN_REPLY | IPS_SRC_NAT)) != IPS_SEEN_REPLY ||
	    number_in(all, CTA_ZONE) != 0 || !is_carried(&connection))
		return;
	print_end(&connection.client, ' ');
	print_end(&connection.destination, ' ');
	print_end(&connection.server, '\n');
}

static struct nlattr *add(struct nlmsghdr *message, int type, const void *data, size_t size)
{
	struct nlattr *head = (struct nlattr *)((char *)message + message->nlmsg_len);

	*head = (struct nlattr){ .nla_len = (uint16_t)(NLA_HDRLEN + size), .nla_type = (uint16_t)type };
	memcpy(head + 1, data, size);
	message->nlmsg_len += NLA_ALIGN(head->nla_len);
	return head;
}

static struct nlattr *begin(struct nlmsghdr *message, int type)
{
	return add(message, type | NLA_F_NESTED, "", 0);
}

static void finish(const struct nlmsghdr *message, struct nlattr *nest)
{
	nest->nla_len = (uint16_t)((const char *)message + message->nlmsg_len - (char *)nest);
}

static void add_address(struct nlmsghdr *message, int v4, int v6, const struct address *address)
{
	add(message, address->family == AF_INET ? v4 : v6, address->bytes, address->family == AF_INET ? 4 : 16);
}

static void add_tuple(struct nlmsghdr *message, int type, const struct end *from, const struct end *to)
{
	struct nlattr *tuple = begin(message, type), *part = begin(message, CTA_TUPLE_IP);

	add_address(message, CTA_IP_V4_SRC, CTA_IP_V6_SRC, &from->address);
	add_address(message, CTA_IP_V4_DST, CTA_IP_V6_DST, &to->address);
	finish(message, part);
	part = begin(message, CTA_TUPLE_PROTO);
	add(message, CTA_PROTO_NUM, &(uint8_t){ IPPROTO_TCP }, 1);
	add(message, CTA_PROTO_SRC_PORT, &(uint16_t){ htons(from->port) }, 2);
	add(message, CTA_PROTO_DST_PORT, &(uint16_t){ htons(to->port) }, 2);
	finish(message, part);
	finish(message, tuple);
}

static void add_translation(struct nlmsghdr *message, const struct end *server)
{
	struct nlattr *translation = begin(message, CTA_NAT_DST), *ports;

	add_address(message, CTA_NAT_V4_MINIP, CTA_NAT_V6_MINIP, &server->address);
	ports = begin(message, CTA_NAT_PROTO);
	add(message, CTA_PROTONAT_PORT_MIN, &(uint16_t){ htons(server->port) }, 2);
	finish(message, ports);
	finish(message, translation);
}

/* This host has not seen the windows of the two ends, so it must not judge their packets by them. */
static void add_state(struct nlmsghdr *message)
{
	const uint8_t liberal = IP_CT_TCP_FLAG_BE_LIBERAL | IP_CT_TCP_FLAG_SACK_PERM;
	const struct nf_ct_tcp_flags flags = { .flags = liberal, .mask = liberal };
	struct nlattr *info = begin(message, CTA_PROTOINFO), *tcp = begin(message, CTA_PROTOINFO_TCP);

	add(message, CTA_PROTOINFO_TCP_STATE, &(uint8_t){ TCP_CONNTRACK_ESTABLISHED }, 1);
	add(message, CTA_PROTOINFO_TCP_FLAGS_ORIGINAL, &flags, sizeof(flags));
	add(message, CTA_PROTOINFO_TCP_FLAGS_REPLY, &flags, sizeof(flags));
	finish(message, tcp);
	finish(message, info);
}

/* An entry that this host has is from an earlier stay, or from a single packet. */
static void replace(const struct connection *connection)
{
	struct nlmsghdr buffer[32] = { { .nlmsg_len = NLMSG_LENGTH(sizeof(struct nfgenmsg)) } }, *message = buffer;

	((struct nfgenmsg *)NLMSG_DATA(message))->nfgen_family = (uint8_t)connection->client.address.family;
	add_tuple(message, CTA_TUPLE_ORIG, &connection->client, &connection->destination);
	message->nlmsg_type = NFNL_SUBSYS_CTNETLINK << 8 | IPCTNL_MSG_CT_DELETE;
	if (ask_conntrack(message, 0) < 0 && errno != ENOENT)
		fail("delete a connection");
	add_tuple(message, CTA_TUPLE_REPLY, &connection->destination, &connection->client);
	if (is_forwarded(connection))
		add_translation(message, &connection->server);
	add(message, CTA_STATUS, &(uint32_t){ htonl(IPS_CONFIRMED | IPS_SEEN_REPLY | IPS_ASSURED) }, 4);
	add(message, CTA_TIMEOUT, &(uint32_t){ htonl(TIMEOUT_S) }, 4);
	add_state(message);
	message->nlmsg_type = NFNL_SUBSYS_CTNETLINK << 8 | IPCTNL_MSG_CT_NEW;
	/* A packet of the client may have come in between. */
	if (ask_conntrack(message, NLM_F_CREATE | NLM_F_EXCL) < 0 && errno != EEXIST)
		fail("add a connection");
}

static bool read_end(struct end *end)
{
	char text[INET6_ADDRSTRLEN];

	if (scanf("%45s %hu", text, &end->port) != 2)
		return false;
	end->address = parse_address(text);
	return true;
}

int command_connections(int argc, char **argv)
{
	struct connection connection;

	errno = 0;
	if (argc < ADDRESSES)
		fail("usage: connections save|load ADDRESS...");
	guest_addresses = argv + ADDRESSES;
	if (strcmp(argv[ACTION], "save") == 0) {
		each_connection(print_if_carried);
		return fflush(stdout) == 0 ? 0 : 1;
	}
	while (read_end(&connection.client) && read_end(&connection.destination) && read_end(&connection.server)) {
		if (is_carried(&connection))
			replace(&connection);
	}
	return 0;
}
