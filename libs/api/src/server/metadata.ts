/** `/1.0/metadata/configuration`: descriptions of every configuration key. Fields are in the order of the contract. */

export interface MetadataConfiguration {
  configs: MetadataConfig;
}

export interface MetadataConfigGroup {
  keys: Record<string, MetadataConfigKey>[];
}

export interface MetadataConfigKey {
  condition?: string;
  /** Values in backticks, else words. */
  defaultdesc?: string;
  liveupdate?: 'yes' | 'no';
  longdesc: string;
  scope?: 'global' | 'local';
  shortdesc: string;
  type: string;
  /** Not in Incus. Of a key that is not safe for tenants: the keys of a restricted project that can allow it. Empty: none can. */
  x_restricted?: string[];
  /** Not in Incus. Viewers do not get a `secret` value, and support bundles neither that nor a `free-form` one. */
  x_secrecy?: 'free-form' | 'secret';
}

/** Configuration keys by entity (`instance`, `network-bridge`, …), then by group. */
export type MetadataConfig = Record<string, Record<string, MetadataConfigGroup>>;
