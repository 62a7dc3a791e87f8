import { port } from '../../core/port.js';
import type { StorageDriverFact } from '../../storage/pools/storage-facts.port.js';

/** What this member's drivers say about themselves and the host. */
export interface DriverFactsRead {
  readonly instanceDrivers: readonly { readonly name: string; readonly version: string }[];
  readonly lxcFeatures: Readonly<Record<string, boolean>>;
  readonly kernelFeatures: Readonly<Record<string, boolean>>;
  readonly storageDrivers: readonly StorageDriverFact[];
  /** Those some pool uses. */
  readonly usedStorageDrivers: readonly StorageDriverFact[];
}

export interface DriverFacts {
  read(): Promise<DriverFactsRead>;
}
export const DriverFacts = port('DriverFacts');
