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
}

/** Configuration keys by entity (`instance`, `network-bridge`, …), then by group. */
export type MetadataConfig = Record<string, Record<string, MetadataConfigGroup>>;
