import { PACKAGE_VERSION } from './version.generated.js';

/** The version of this product. `server_version` is a different number: the Incus release whose API the daemon serves. */
export const RELEASE = PACKAGE_VERSION;

/** Every release has at least one schema step, so the schema version that a member declares names its release. */
const RELEASES: Readonly<Record<number, string>> = {
  18: '0.1.0',
  19: '0.2.0',
  20: '0.2.0',
  21: '0.2.0',
  22: '0.2.0',
  23: '0.2.0',
  24: '0.3.0',
  25: '0.4.0',
  26: '0.5.0',
  27: '0.6.0',
};

export const releaseOfSchema = (schema: number): string => RELEASES[schema] ?? `schema ${schema}`;
