/* Seeded fuzzing of the native helper's parsers, built with sanitizers by test/system/native-fuzz.test.ts. */
#ifndef FUZZ_H
#define FUZZ_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))
#define REQUIRE(condition) ((condition) ? (void)0 : broken(__FILE__, __LINE__, #condition))

void broken(const char *file, int line, const char *condition) __attribute__((noreturn));

uint64_t random_bits(void);
uint32_t below(uint32_t bound);
bool one_in(uint32_t count);
/* Mostly near a power of two, where bounds checks go wrong. */
uint64_t edge_number(void);
/* `usual`, but an edge number once in `rarity` calls. */
uint64_t mostly(uint64_t usual, uint32_t rarity);
void random_bytes(void *to, size_t size);

/* /proc/self/fd, opened before the root directory changed. */
extern int proc_descriptors;
/* Of those whose link in /proc begins with `kind`. */
size_t open_descriptor_count(const char *kind);

/* Each returns how often it reached the deepest code it is after: a run that reaches nothing proves nothing. */
unsigned long fuzz_sftp(unsigned long steps);
unsigned long fuzz_dhcp(unsigned long steps);
unsigned long fuzz_dns(unsigned long steps);
unsigned long fuzz_vsock(unsigned long steps);
unsigned long fuzz_proxy(unsigned long steps);
unsigned long fuzz_intercept(unsigned long steps);

#endif
