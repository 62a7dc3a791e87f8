/*
 * conntrack
 *
 * Deletes the tracked connections to listen addresses that their translation no longer leads to a target. The next packet of each is
 * then translated anew. Standard input has the listen addresses and their routes:
 *
 *   ADDRESS
 *   ADDRESS PROTOCOL FIRST-PORT LAST-PORT TARGET TARGET-PORT IS-LOCAL
 *
 * Protocol 0 is the route for all that has no other. Target port 0 is the listen port.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "conntrack-table.h"

struct route {
	struct address listen, target;
	int protocol, first, last, target_port, is_local;
};

struct connection {
	struct address listen, target;
	int protocol, port, target_port;
	uint32_t status;
};

static struct route *routes;
static size_t route_count;

static void read_routes(void)
{
	char line[256], listen[64] = "", target[64];

	while (fgets(line, sizeof(line), stdin) != NULL) {
		struct route route = { .protocol = -1 };

		if (sscanf(line, "%63s %d %d %d %63s %d %d", listen, &route.protocol, &route.first, &route.last, target, &route.target_port, &route.is_local) == 7)
			route.target = parse_address(target);
		route.listen = parse_address(listen);
		routes = reallocarray(routes, route_count + 1, sizeof(*routes));
		if (routes == NULL)
			fail("allocate");
		routes[route_count++] = route;
	}
}

static struct connection connection_of(const struct nlmsghdr *message)
{
	const struct nfgenmsg *head = NLMSG_DATA(message);
	struct span all = attributes_of(message);
	struct span original = attribute(all, CTA_TUPLE_ORIG), reply = attribute(all, CTA_TUPLE_REPLY);
	int family = head->nfgen_family;

	return (struct connection){
		.listen = address_in(original, family, family == AF_INET ? CTA_IP_V4_DST : CTA_IP_V6_DST),
		.target = address_in(reply, family, family == AF_INET ? CTA_IP_V4_SRC : CTA_IP_V6_SRC),
		.protocol = (int)number_in(attribute(original, CTA_TUPLE_PROTO), CTA_PROTO_NUM),
		.port = (int)number_in(attribute(original, CTA_TUPLE_PROTO), CTA_PROTO_DST_PORT),
		.target_port = (int)number_in(attribute(reply, CTA_TUPLE_PROTO), CTA_PROTO_SRC_PORT),
		.status = number_in(all, CTA_STATUS),
	};
}

static bool is_stale(struct connection connection)
{
	bool is_listener = false, has_port = false, has_default = false, fits_port = false, fits_default = false;

	for (const struct route *route = routes; route < routes + route_count; route++) {
		bool is_target, fits;

		if (!is_same_address(&route->listen, &connection.listen))
			continue;
		is_listener = true;
		is_target = is_same_address(&route->target, &connection.target);
		/* The target has moved away, and its replies no longer pass this host. */
		if (is_target && !route->is_local && (connection.status & IPS_SRC_NAT) == 0)
			return true;
		fits = is_target && connection.target_port == (route->target_port == 0 ? connection.port : route->target_port);
		if (route->protocol == 0) {
			has_default = true;
			fits_default = fits;
		} else if (route->protocol == connection.protocol && connection.port >= route->first && connection.port <= route->last) {
			has_port = true;
			fits_port |= fits;
		}
	}
	/* An open TCP connection ends by itself, and no other target could continue it. */
	if (connection.protocol == IPPROTO_TCP && (connection.status & IPS_SEEN_REPLY) != 0)
		return false;
	/* The listen address may be the host's own, with services on other ports. */
	if (!has_port && !has_default && (connection.status & IPS_DST_NAT) == 0)
		return false;
	return is_listener && !(has_port ? fits_port : fits_default);
}

/* The kernel's own description names the connection, with its zone and its ID. */
static void delete_if_stale(struct nlmsghdr *message)
{
	if (!is_stale(connection_of(message)))
		return;
	message->nlmsg_type = NFNL_SUBSYS_CTNETLINK << 8 | IPCTNL_MSG_CT_DELETE;
	if (ask_conntrack(message, 0) < 0 && errno != ENOENT)
		fail("delete a connection");
}

int command_conntrack(int argc, char **argv)
{
	(void)argc;
	(void)argv;
	read_routes();
	each_connection(delete_if_stale);
	return 0;
}
