/*
 * A moving container's pages are sent while it still runs. Its saved state then refers to those that have not changed. Pages are known
 * by their content alone, so a page that was read at the wrong time, or from the wrong process, is merely never used.
 */
#ifndef PAGES_H
#define PAGES_H

#include <stdbool.h>
#include <stdint.h>

enum { PAGE_BYTES = 4096, CHUNK_BYTES = 256 * PAGE_BYTES };

/* page-index.c: the pages that were sent ahead, numbered from 0. It lives in a file. */
struct page_index;
/* These two fail() on an error. */
struct page_index *page_index_create(const char *path, uint64_t pages_max);
struct page_index *page_index_open(const char *path);
bool page_index_is_full(const struct page_index *index);
/* Returns false for a page that it has already, and when it is full. */
bool page_index_add(struct page_index *index, const void *page);
/* Returns the number of the page, or -1. */
int64_t page_index_find(const struct page_index *index, const void *page);

#endif
