/**
 * A database that is restored from an export gets a new cluster ID, so that former members cannot talk to it. The new ID keeps the first
 * half of the old one. Objects outside the database, such as rows in OVN, name their owner by that half.
 */
export const lineageOf = (cluster: string): string => cluster.slice(0, 16);

export const isSameLineage = (one: string, other: string): boolean => lineageOf(one) === lineageOf(other);

/** @param former Empty: the database had no cluster ID. @param fresh A new random ID. */
export const successorOf = (former: string, fresh: string): string => lineageOf(former) + fresh.slice(lineageOf(former).length);
