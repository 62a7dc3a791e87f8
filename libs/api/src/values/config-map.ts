/** Configuration as it is stored and sent: every value is text. */
export type ConfigMap = Record<string, string>;

/** Entries of one map in a request or an image: more are a mistake, and keep everybody else waiting. */
export const MAP_KEYS_MAX = 10_000;

/** Devices by name, each a flat map of text. */
export type DevicesMap = Record<string, Record<string, string>>;
