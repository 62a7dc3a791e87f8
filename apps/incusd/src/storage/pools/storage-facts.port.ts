import { port } from '../../core/port.js';

export interface StorageDriverFact {
  readonly name: string;
  readonly version: string;
  readonly remote: boolean;
}

/** Which storage drivers there are, and which some pool uses. Implemented by the storage feature. */
export interface StorageFacts {
  available(): readonly StorageDriverFact[];
  used(): readonly StorageDriverFact[];
}
export const StorageFacts = port('StorageFacts');
