/*
 * monitor TABLE
 *
 * Reports the changes of the host that can break networks, one in each line of standard output. It sleeps until the
 * kernel has something to say, and ends with the daemon, when standard input does.
 *
 *   ready                       the subscriptions are in place
 *   lost                        the kernel has dropped events
 *   table                       an nftables table named TABLE was deleted
 *   remove NAME, add NAME       a chain or set of such a table was deleted or lost a rule; it was created or got a rule
 *   foreign                     a different table, or one of its chains or rules, was changed
 *   commit                      the end of an nftables transaction
 *   link NAME                   an interface was deleted, is down, or lost an address
 *   address                     an IPv4 address was added or removed
 *   carrier NAME                an interface is up, and has no carrier
 *   bridge NAME                 a bridge was created
 *   neighbour NAME ADDRESS MAC  a learned entry of ARP or NDP on an interface is no longer confirmed
 *   neighbour                   the kernel has dropped such events
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <linux/neighbour.h>
#include <linux/netfilter/nf_tables.h>
#include <linux/netfilter/nfnetlink.h>
#include <linux/netlink.h>
#include <linux/rtnetlink.h>
#include <net/if.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "sidecar.h"

enum { WAY_INPUT, WAY_LINKS, WAY_FIREWALL, WAY_NEIGHBOURS, WAY_COUNT };
/* A transaction sends one message for each rule and element. Memory is used only while they wait. */
enum { QUEUE_BYTES = 8 * 1024 * 1024 };

static const char *table;

/* The rules of a chain come one after the other, and are reported once. */
static void say(const char *word, const char *name)
{
	static char last[300];
	char line[sizeof(last)];

	if (name != NULL && strchr(name, '\n') != NULL)
		return;
	snprintf(line, sizeof(line), "%s%s%s\n", word, name != NULL ? " " : "", name != NULL ? name : "");
	if ((strcmp(word, "add") == 0 || strcmp(word, "remove") == 0 || strcmp(word, "foreign") == 0) && strcmp(line, last) == 0)
		return;
	strcpy(last, line);
	if (fputs(line, stdout) == EOF)
		exit(0);
}

static const struct rtattr *attribute_in(const void *start, long size, int type)
{
	for (const struct rtattr *at = start; RTA_OK(at, size); at = RTA_NEXT(at, size)) {
		if ((at->rta_type & NLA_TYPE_MASK) == type)
			return at;
	}
	return NULL;
}

/* `head` is the size of the structure between the header of the message and its attributes. */
static const struct rtattr *attribute_of(const struct nlmsghdr *message, size_t head, int type)
{
	return attribute_in((const char *)NLMSG_DATA(message) + NLMSG_ALIGN(head), (long)message->nlmsg_len - (long)NLMSG_SPACE(head), type);
}

static const char *text_of(const struct rtattr *attribute)
{
	return attribute != NULL && memchr(RTA_DATA(attribute), '\0', RTA_PAYLOAD(attribute)) != NULL ? RTA_DATA(attribute) : "";
}

static void hear_firewall(const struct nlmsghdr *message)
{
	int type = NFNL_MSG_TYPE(message->nlmsg_type), name;

	if (type == NFT_MSG_NEWGEN) {
		say("commit", NULL);
		return;
	}
	/* Tables, chains, rules and sets all name their table in the same attribute. */
	if (strcmp(text_of(attribute_of(message, sizeof(struct nfgenmsg), NFTA_TABLE_NAME)), table) != 0) {
		/* The later types are sets and their elements, which programs such as fail2ban change all the time. */
		if (type <= NFT_MSG_DELRULE)
			say("foreign", NULL);
		return;
	}
	if (type == NFT_MSG_DELTABLE) {
		say("table", NULL);
		return;
	}
	if (type == NFT_MSG_NEWCHAIN || type == NFT_MSG_DELCHAIN)
		name = NFTA_CHAIN_NAME;
	else if (type == NFT_MSG_NEWRULE || type == NFT_MSG_DELRULE)
		name = NFTA_RULE_CHAIN;
	else if (type == NFT_MSG_NEWSET || type == NFT_MSG_DELSET)
		name = NFTA_SET_NAME;
	else
		return;
	say(type == NFT_MSG_NEWCHAIN || type == NFT_MSG_NEWRULE || type == NFT_MSG_NEWSET ? "add" : "remove",
	    text_of(attribute_of(message, sizeof(struct nfgenmsg), name)));
}

static void hear_link(const struct nlmsghdr *message)
{
	const struct ifinfomsg *link = NLMSG_DATA(message);
	const struct rtattr *about;
	const char *name;
	char found[IF_NAMESIZE];

	if ((message->nlmsg_type == RTM_NEWADDR || message->nlmsg_type == RTM_DELADDR) &&
	    ((const struct ifaddrmsg *)NLMSG_DATA(message))->ifa_family == AF_INET)
		say("address", NULL);
	if (message->nlmsg_type == RTM_DELADDR) {
		if (if_indextoname(((const struct ifaddrmsg *)NLMSG_DATA(message))->ifa_index, found) != NULL)
			say("link", found);
		return;
	}
	/* Messages of the family AF_BRIDGE are about ports. */
	if ((message->nlmsg_type != RTM_NEWLINK && message->nlmsg_type != RTM_DELLINK) || link->ifi_family != AF_UNSPEC)
		return;
	name = text_of(attribute_of(message, sizeof(*link), IFLA_IFNAME));
	about = attribute_of(message, sizeof(*link), IFLA_LINKINFO);
	if (message->nlmsg_type == RTM_NEWLINK && link->ifi_change == ~0U && about != NULL &&
	    strcmp(text_of(attribute_in(RTA_DATA(about), (long)RTA_PAYLOAD(about), IFLA_INFO_KIND)), "bridge") == 0)
		say("bridge", name);
	else if (message->nlmsg_type == RTM_DELLINK || (link->ifi_flags & IFF_UP) == 0)
		say("link", name);
	else if ((link->ifi_flags & IFF_RUNNING) == 0)
		say("carrier", name);
}

static void hear_neighbour(const struct nlmsghdr *message)
{
	const struct ndmsg *entry = NLMSG_DATA(message);
	const struct rtattr *address, *hwaddr;
	const unsigned char *mac;
	char name[IF_NAMESIZE], text[INET6_ADDRSTRLEN], line[128];

	/* Entries of the family AF_BRIDGE are about forwarding. */
	if (message->nlmsg_type != RTM_NEWNEIGH || (entry->ndm_family != AF_INET && entry->ndm_family != AF_INET6) ||
	    (entry->ndm_state & (NUD_STALE | NUD_DELAY | NUD_PROBE)) == 0)
		return;
	address = attribute_of(message, sizeof(*entry), NDA_DST);
	hwaddr = attribute_of(message, sizeof(*entry), NDA_LLADDR);
	if (address == NULL || hwaddr == NULL || RTA_PAYLOAD(hwaddr) != 6 || if_indextoname((unsigned)entry->ndm_ifindex, name) == NULL ||
	    inet_ntop(entry->ndm_family, RTA_DATA(address), text, sizeof(text)) == NULL)
		return;
	mac = RTA_DATA(hwaddr);
	snprintf(line, sizeof(line), "%s %s %02x:%02x:%02x:%02x:%02x:%02x", name, text, mac[0], mac[1], mac[2], mac[3], mac[4], mac[5]);
	say("neighbour", line);
}

/* `loss` is the word that reports dropped events. */
static void receive(int fd, void (*hear)(const struct nlmsghdr *message), const char *loss)
{
	static _Alignas(struct nlmsghdr) char buffer[64 * 1024];
	ssize_t got;

	while ((got = recv(fd, buffer, sizeof(buffer), MSG_DONTWAIT)) > 0 || (got < 0 && errno == ENOBUFS)) {
		if (got < 0)
			say(loss, NULL);
		for (const struct nlmsghdr *message = (const void *)buffer; got > 0 && NLMSG_OK(message, got); message = NLMSG_NEXT(message, got))
			hear(message);
	}
	if (got < 0 && errno != EAGAIN && errno != EINTR)
		fail("recv");
}

static int subscribe(int protocol, unsigned groups)
{
	struct sockaddr_nl address = { .nl_family = AF_NETLINK, .nl_groups = groups };
	int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, protocol), bytes = QUEUE_BYTES;

	/* A kernel without netfilter has no rules to lose. */
	if (fd < 0 && errno == EPROTONOSUPPORT)
		return -1;
	if (fd < 0 || bind(fd, (struct sockaddr *)&address, sizeof(address)) < 0)
		fail("netlink");
	/* With the default size, "lost" is only more frequent. */
	(void)setsockopt(fd, SOL_SOCKET, SO_RCVBUFFORCE, &bytes, sizeof(bytes));
	return fd;
}

int command_monitor(int argc, char **argv)
{
	if (argc != 3) {
		complain("usage: monitor TABLE");
		return 2;
	}
	table = argv[2];
	struct pollfd ways[WAY_COUNT] = {
		[WAY_INPUT] = { .fd = STDIN_FILENO, .events = POLLIN },
		[WAY_LINKS] = { .fd = subscribe(NETLINK_ROUTE, RTMGRP_LINK | RTMGRP_IPV4_IFADDR | RTMGRP_IPV6_IFADDR), .events = POLLIN },
		[WAY_FIREWALL] = { .fd = subscribe(NETLINK_NETFILTER, 1U << (NFNLGRP_NFTABLES - 1)), .events = POLLIN },
		/* A socket of its own, so that a flood of these loses no other event. */
		[WAY_NEIGHBOURS] = { .fd = subscribe(NETLINK_ROUTE, RTMGRP_NEIGH), .events = POLLIN },
	};

	say("ready", NULL);
	while (fflush(stdout) == 0) {
		if (poll(ways, WAY_COUNT, -1) < 0) {
			if (errno != EINTR)
				fail("poll");
			continue;
		}
		if (ways[WAY_LINKS].revents != 0)
			receive(ways[WAY_LINKS].fd, hear_link, "lost");
		if (ways[WAY_FIREWALL].revents != 0)
			receive(ways[WAY_FIREWALL].fd, hear_firewall, "lost");
		if (ways[WAY_NEIGHBOURS].revents != 0)
			receive(ways[WAY_NEIGHBOURS].fd, hear_neighbour, "neighbour");
		/* The daemon writes nothing, so this is its end. */
		if (ways[WAY_INPUT].revents != 0)
			break;
	}
	return 0;
}
