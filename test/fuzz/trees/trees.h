/* The program with which test/system/walker-fuzz.test.ts makes, changes and compares trees. Node cannot reach paths this long. */
#pragma once
#include <dirent.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stdint.h>

/* The exit status after a failure of this program. No walker has it. */
enum { BROKEN = 99 };

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))
#define AS_DIRECTORY (O_RDONLY | O_DIRECTORY | O_NOFOLLOW)
/* The value of a call that must not fail. */
#define MUST(call) checked((call), #call)

long checked(long result, const char *call);
uint32_t below(uint32_t bound);
/* Sorted, and without "." and "..". Returns their number. */
int list_names(int directory, struct dirent ***names);
void free_names(struct dirent **names, int count);

/* Each begins in the top of the tree as its current directory. */
void generate(const char *outside);
void generate_chain(long levels);
void mutate(const char *outside);
void describe(void);
/* Returns the walker's exit status. */
int ambush(unsigned long round, const char *outside, char **command);

/* Creates a name of any type in the current directory, which is `depth` levels below the top. */
void generate_decoy(const char *name, int depth, const char *outside);
/* Returns a child that is stopped at the start of its program. */
pid_t start_traced(char **command);
int inspect(char **command);
