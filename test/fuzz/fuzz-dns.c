/* Queries of a container and replies of its networks, with damaged lengths and contents. */
#define _GNU_SOURCE
#include <stdlib.h>
#include <string.h>

#include "dns.h"
#include "fuzz.h"

static const char question[] = "id\1\0\0\1\0\0\0\0\0\0" "\2db\4shop\0" "\0\1\0\1";
static const char record[] = "\300\14\0\1\0\1life\0\4addr";
static const char *const domains[] = { "incus", "shop", "_alias.shop.incus", "", "a..b", "." };

static void damage(uint8_t *bytes, size_t size)
{
	for (uint32_t count = below(3); count > 0; count--)
		bytes[below((uint32_t)size)] = (uint8_t)(one_in(2) ? below(70) : edge_number());
}

static void make_query(struct query *query)
{
	query->size = one_in(4) ? 1 + below(DNS_QUERY_BYTES) : sizeof(question) - 1;
	memset(query->bytes, (int)below(64), sizeof(query->bytes));
	memcpy(query->bytes, question, one_in(4) ? DNS_HEADER_BYTES : sizeof(question) - 1);
	damage(query->bytes, query->size);
}

unsigned long fuzz_dns(unsigned long steps)
{
	static uint8_t message[DNS_MESSAGE_BYTES], built[DNS_MESSAGE_BYTES];
	unsigned long replies = 0;
	struct query query;

	while (steps-- > 0) {
		const char *domain = domains[below(COUNT(domains))];

		make_query(&query);
		if (!dns_parse(&query))
			continue;
		dns_is_below(&query, domain);
		REQUIRE(dns_empty_reply(&query, DNS_SERVFAIL, built) <= query.size);
		size_t asked = dns_query_below(&query, domain, DNS_A, message), size = asked + sizeof(record) - 1;

		if (asked == 0)
			continue;
		REQUIRE(asked <= DNS_HEADER_BYTES + DNS_NAME_BYTES + 4);
		memcpy(message + asked, record, sizeof(record) - 1);
		message[2] |= 0x80;
		message[7] = 1;
		size = one_in(4) ? 1 + below((uint32_t)size) : size;
		/* The copy has exactly its size, so that the sanitizer sees a read past the end. */
		uint8_t *reply = memcpy(malloc(size), message, size);

		damage(reply, size);
		if (dns_is_reply(&query, reply, size))
			replies += dns_address_reply(&query, reply, size, asked, built) != 0;
		free(reply);
	}
	return replies;
}
