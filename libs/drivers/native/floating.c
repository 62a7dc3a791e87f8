/*
 * floating
 * probe INTERFACE ADDRESS MILLISECONDS
 *
 * `floating` holds addresses on a LAN for the daemon, and answers each line of standard input with one, "ok", "late" or an error:
 *
 *   hold INTERFACE ADDRESS UNTIL    UNTIL is in milliseconds of CLOCK_MONOTONIC, so a late order extends nothing. 0 is for ever.
 *   drop INTERFACE ADDRESS
 *
 * The kernel ends a hold by the address's lifetime, whatever becomes of this process. It may be a second late, so this process also
 * deletes the address on time. A new address is announced by gratuitous ARP or an unsolicited neighbour advertisement.
 *
 * `probe` prints the MAC address of the host that has an address, or nothing. It asks as in RFC 5227 and RFC 4862, without a sender.
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <net/ethernet.h>
#include <net/if.h>
#include <netinet/icmp6.h>
#include <netinet/if_ether.h>
#include <netinet/ip6.h>
#include <netpacket/packet.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "dhcp.h"
#include "sidecar.h"

enum { ANNOUNCEMENTS = 5, ANNOUNCE_PAUSE_MS = 500, PROBES = 3 };

struct place {
	int index, family;
	uint8_t address[16], mac[ETH_ALEN];
	bool is_running;
};

struct hold {
	struct place place;
	long long until_ms, announce_ms;
	int announcements;
};

static struct hold *holds;
static size_t hold_count;
static int packets;

static long long now_ms(void)
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC, &now);
	return now.tv_sec * 1000LL + now.tv_nsec / 1000000;
}

static int find_place(struct place *place, const char *interface, const char *address)
{
	struct ifreq request = { 0 };

	*place = (struct place){ .family = strchr(address, ':') == NULL ? AF_INET : AF_INET6 };
	errno = EINVAL;
	if (strlen(interface) >= IFNAMSIZ || inet_pton(place->family, address, place->address) != 1)
		return -1;
	strcpy(request.ifr_name, interface);
	if (ioctl(packets, SIOCGIFINDEX, &request) < 0)
		return -1;
	place->index = request.ifr_ifindex;
	if (ioctl(packets, SIOCGIFFLAGS, &request) < 0)
		return -1;
	place->is_running = (request.ifr_flags & IFF_RUNNING) != 0;
	if (ioctl(packets, SIOCGIFHWADDR, &request) < 0)
		return -1;
	memcpy(place->mac, request.ifr_hwaddr.sa_data, ETH_ALEN);
	return 0;
}

static int protocol_of(const struct place *place)
{
	return htons(place->family == AF_INET ? ETH_P_ARP : ETH_P_IPV6);
}

static int send_packet(const struct place *place, const uint8_t to[ETH_ALEN], const void *packet, size_t size)
{
	struct sockaddr_ll link = { .sll_family = AF_PACKET, .sll_protocol = protocol_of(place), .sll_ifindex = place->index, .sll_halen = ETH_ALEN };

	memcpy(link.sll_addr, to, ETH_ALEN);
	return sendto(packets, packet, size, MSG_DONTWAIT, (struct sockaddr *)&link, sizeof(link)) < 0 ? -1 : 0;
}

static int send_arp(const struct place *place, bool is_claim)
{
	struct ether_arp arp = { .ea_hdr = { htons(ARPHRD_ETHER), htons(ETH_P_IP), ETH_ALEN, 4, htons(ARPOP_REQUEST) } };

	memcpy(arp.arp_sha, place->mac, ETH_ALEN);
	memcpy(arp.arp_tpa, place->address, 4);
	if (is_claim)
		memcpy(arp.arp_spa, place->address, 4);
	return send_packet(place, (uint8_t[]){ 255, 255, 255, 255, 255, 255 }, &arp, sizeof(arp));
}

/* A solicitation has the same layout, without the option. */
struct advertisement {
	struct ip6_hdr ip;
	struct nd_neighbor_advert body;
	uint8_t option[2 + ETH_ALEN];
};

static int send_ndp(const struct place *place, bool is_claim)
{
	struct advertisement packet = { .option = { ND_OPT_TARGET_LINKADDR, 1 } };
	size_t size = sizeof(packet.body) + (is_claim ? sizeof(packet.option) : 0);
	uint8_t *group = packet.ip.ip6_dst.s6_addr;
	const uint8_t *bytes = (const uint8_t *)&packet;
	uint32_t sum = IPPROTO_ICMPV6 + size;

	packet.ip.ip6_flow = htonl(6 << 28);
	packet.ip.ip6_plen = htons(size);
	packet.ip.ip6_nxt = IPPROTO_ICMPV6;
	packet.ip.ip6_hlim = 255;
	inet_pton(AF_INET6, is_claim ? "ff02::1" : "ff02::1:ff00:0", group);
	packet.body.nd_na_type = is_claim ? ND_NEIGHBOR_ADVERT : ND_NEIGHBOR_SOLICIT;
	memcpy(&packet.body.nd_na_target, place->address, 16);
	if (is_claim) {
		memcpy(&packet.ip.ip6_src, place->address, 16);
		packet.body.nd_na_flags_reserved = ND_NA_FLAG_OVERRIDE;
		memcpy(packet.option + 2, place->mac, ETH_ALEN);
	} else {
		memcpy(group + 13, place->address + 13, 3);
	}
	for (size_t at = offsetof(struct ip6_hdr, ip6_src); at < sizeof(packet.ip) + size; at += 2)
		sum += bytes[at] << 8 | bytes[at + 1];
	while (sum > 0xffff)
		sum = (sum & 0xffff) + (sum >> 16);
	packet.body.nd_na_cksum = htons(~sum);
	return send_packet(place, (uint8_t[]){ 0x33, 0x33, group[12], group[13], group[14], group[15] }, &packet, sizeof(packet.ip) + size);
}

/* Announces the address, or asks who has it. */
static int speak(const struct place *place, bool is_claim)
{
	return place->family == AF_INET ? send_arp(place, is_claim) : send_ndp(place, is_claim);
}

static struct hold *find_hold(const struct place *place)
{
	for (struct hold *hold = holds; hold < holds + hold_count; hold++)
		if (hold->place.index == place->index && hold->place.family == place->family && memcmp(hold->place.address, place->address, 16) == 0)
			return hold;
	return NULL;
}

static int drop(struct place place)
{
	struct hold *hold = find_hold(&place);

	if (hold != NULL)
		*hold = holds[--hold_count];
	return floating_address_set(place.index, place.family, place.address, 0) < 0 && errno != EADDRNOTAVAIL && errno != ENODEV ? -1 : 0;
}

static int hold_until(const struct place *place, long long until_ms)
{
	long long seconds = until_ms == 0 ? UINT32_MAX : (until_ms - now_ms()) / 1000;
	struct hold *hold = find_hold(place);

	errno = ENETDOWN;
	if (!place->is_running)
		return -1;
	errno = ETIME;
	if (seconds < 1)
		return -1;
	if (hold == NULL) {
		holds = reallocarray(holds, hold_count + 1, sizeof(*holds));
		if (holds == NULL)
			fail("allocate");
		hold = &holds[hold_count++];
		*hold = (struct hold){ .announcements = ANNOUNCEMENTS };
	}
	hold->place = *place;
	hold->until_ms = until_ms;
	return floating_address_set(place->index, place->family, place->address, (uint32_t)seconds);
}

static int obey(const char *line)
{
	char verb[8], interface[32], address[64];
	long long until_ms;
	struct place place;
	int words = sscanf(line, "%7s %31s %63s %lld", verb, interface, address, &until_ms);

	if (words == 4 && strcmp(verb, "hold") == 0)
		return find_place(&place, interface, address) < 0 ? -1 : hold_until(&place, until_ms);
	if (words == 3 && strcmp(verb, "drop") == 0)
		return find_place(&place, interface, address) == 0 ? drop(place) : errno == ENODEV ? 0 : -1;
	errno = EINVAL;
	return -1;
}

/* Ends holds and repeats announcements. Returns the milliseconds until the next of them, or -1. */
static int keep_time(void)
{
	long long now = now_ms(), next = now + 3600000;

	for (size_t at = hold_count; at-- > 0;) {
		struct hold *hold = &holds[at];

		if (hold->until_ms != 0 && hold->until_ms <= now) {
			drop(hold->place);
			continue;
		}
		if (hold->announcements > 0 && hold->announce_ms <= now) {
			speak(&hold->place, true);
			hold->announcements--;
			hold->announce_ms = now + ANNOUNCE_PAUSE_MS;
		}
		if (hold->until_ms != 0 && hold->until_ms < next)
			next = hold->until_ms;
		if (hold->announcements > 0 && hold->announce_ms < next)
			next = hold->announce_ms;
	}
	return hold_count == 0 ? -1 : (int)(next - now);
}

static void open_packets(void)
{
	/* Without a protocol it receives nothing. */
	packets = socket(AF_PACKET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	if (packets < 0)
		fail("open a packet socket");
}

int command_floating(int argc, char **argv)
{
	struct pollfd input = { .fd = STDIN_FILENO, .events = POLLIN };
	char buffer[4096], *end;
	size_t used = 0;

	(void)argv;
	if (argc != 2) {
		complain("usage: floating");
		return 2;
	}
	open_packets();
	if (netlink_open() < 0)
		fail("open netlink");
	for (;;) {
		ssize_t got;

		if (poll(&input, 1, keep_time()) <= 0)
			continue;
		got = read(STDIN_FILENO, buffer + used, sizeof(buffer) - used);
		if (got <= 0)
			return 0;
		for (used += (size_t)got; (end = memchr(buffer, '\n', used)) != NULL; memmove(buffer, end + 1, used)) {
			*end = '\0';
			dprintf(STDOUT_FILENO, "%s\n", obey(buffer) == 0 ? "ok" : errno == ETIME ? "late" : strerror(errno));
			used -= (size_t)(end + 1 - buffer);
		}
	}
}

/* Reads one packet. Returns whether a different host says in it that it has the address. */
static bool hears_holder(const struct place *place, struct sockaddr_ll *from)
{
	union {
		struct ether_arp arp;
		struct advertisement ndp;
	} packet = { .ndp = { .option = { 0 } } };
	socklen_t size = sizeof(*from);

	if (recvfrom(packets, &packet, sizeof(packet), MSG_DONTWAIT, (struct sockaddr *)from, &size) < 0 || memcmp(from->sll_addr, place->mac, ETH_ALEN) == 0)
		return false;
	if (place->family == AF_INET)
		return memcmp(packet.arp.arp_spa, place->address, 4) == 0;
	return packet.ndp.ip.ip6_nxt == IPPROTO_ICMPV6 && packet.ndp.body.nd_na_type == ND_NEIGHBOR_ADVERT &&
	       memcmp(&packet.ndp.body.nd_na_target, place->address, 16) == 0;
}

int command_probe(int argc, char **argv)
{
	struct sockaddr_ll link = { .sll_family = AF_PACKET };
	struct pollfd answers = { .events = POLLIN };
	struct place place;
	long long pause_ms;

	if (argc != 5) {
		complain("usage: probe INTERFACE ADDRESS MILLISECONDS");
		return 2;
	}
	pause_ms = (number_of(argv[4], "duration") + PROBES - 1) / PROBES;
	open_packets();
	if (find_place(&place, argv[2], argv[3]) < 0)
		fail("%s", argv[2]);
	link.sll_protocol = protocol_of(&place);
	link.sll_ifindex = place.index;
	if (bind(packets, (struct sockaddr *)&link, sizeof(link)) < 0)
		fail("listen on %s", argv[2]);
	answers.fd = packets;
	for (int probe = 0; probe < PROBES; probe++) {
		long long end_ms = now_ms() + pause_ms, left_ms = pause_ms;

		if (speak(&place, false) < 0)
			fail("send on %s", argv[2]);
		for (; left_ms > 0; left_ms = end_ms - now_ms()) {
			const uint8_t *mac = link.sll_addr;

			if (poll(&answers, 1, (int)left_ms) > 0 && hears_holder(&place, &link))
				return printf("%02x:%02x:%02x:%02x:%02x:%02x\n", mac[0], mac[1], mac[2], mac[3], mac[4], mac[5]) < 0;
		}
	}
	return 0;
}
