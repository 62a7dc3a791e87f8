/**
 * SQL for the snapshots `s` that may have expired, from the index on their dates. Its parameter is the time in milliseconds.
 * It is a second too wide, so callers compare the dates.
 */
export const MAY_HAVE_EXPIRED = "julianday(s.expiry_date) BETWEEN julianday('1970-01-01') AND julianday(? / 1000.0 + 1, 'unixepoch')";
