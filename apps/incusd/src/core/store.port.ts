import { port } from './port.js';

/** The cluster's database. */
export const StoreOf = port('Store');
/** What belongs to this member alone. */
export const LocalStoreOf = port('LocalStore');
