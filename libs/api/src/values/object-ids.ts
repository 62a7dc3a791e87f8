/** The opaque ID of each object, by its URL. That has `?project=` if the object is in a project. */
export type ObjectIds = Readonly<Record<string, string>>;

/** On a GET: the envelope gets `x_ids`, with the objects in the path and in the reply. */
export const WANT_IDS_HEADER = 'x-incus-want-ids';

/** Entries of `x_ids`, encoded as a query. The request fails if a different object has one of those names. */
export const IF_IDS_HEADER = 'x-incus-if-ids';
